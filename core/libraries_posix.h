/* The resident pages of shared libraries. */
#ifndef ANNEAL_CORE_LIBRARIES_POSIX_H
#define ANNEAL_CORE_LIBRARIES_POSIX_H

/* Unmaps the libraries' read-only pages, which come back from the page cache when they are used. The dynamic linker and the constructors of
 * some 40 libraries touch 7 MB that most nodes never need again. Call it before other threads start. */
void libraries_release_pages(void);

#endif
