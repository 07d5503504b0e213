/* The version of this release. The Makefile reads it from here for the package, the image and the chart. */
#ifndef ANNEAL_CORE_VERSION_H
#define ANNEAL_CORE_VERSION_H

#define ANNEAL_VERSION "0.6.0"

#endif
