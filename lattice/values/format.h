/* The format level of all that a node writes and sends. Each level only adds flags and records, so one parser reads them all. */
#ifndef ANNEAL_LATTICE_VALUES_FORMAT_H
#define ANNEAL_LATTICE_VALUES_FORMAT_H

enum { FORMAT_LEVEL = 3, FORMAT_LEVEL_OLDEST = 1 };

#endif
