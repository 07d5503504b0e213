/* The files of the page. The build puts them into the program as they are. */
#ifndef ANNEAL_NET_HTTP_FILES_H
#define ANNEAL_NET_HTTP_FILES_H

#include "core/bytes.h"

struct file {
    const char *type; /* Content-Type */
    struct bytes body;
};
/* Finds the file that a browser asks for by this path. False: there is none. */
bool file_find(const char *path, struct file *out);

#endif
