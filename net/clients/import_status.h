/* The progress of an import (net/tools/import), for INFO. */
#ifndef ANNEAL_NET_CLIENTS_IMPORT_STATUS_H
#define ANNEAL_NET_CLIENTS_IMPORT_STATUS_H

#include "core/metric.h"

#define IMPORT_METRICS(X)                                                                                                                  \
    X(import_state, TEXT, NONE, "none, connecting, loading (a file or a snapshot), following, ended or failed")                            \
    X(import_source, TEXT, NONE, "the file, or the host and port, that the last import reads")                                             \
    X(import_running, GAUGE, YES, "whether an import is running")                                                                          \
    X(import_loaded_bytes, GAUGE, BYTES, "how much of the file or snapshot is loaded")                                                     \
    X(import_total_bytes, GAUGE, BYTES, "the size of the file or snapshot; 0 while a diskless source has not sent all")                    \
    X(import_keys, GAUGE, COUNT, "keys loaded from the file or snapshot")                                                                  \
    X(import_commands, GAUGE, COUNT, "writes of the source that were applied after snapshots")                                             \
    X(import_offset, GAUGE, NUMBER, "the applied replication offset; the source's master_repl_offset if nothing is missing")               \
    X(import_lag_ms, GAUGE, MILLISECONDS, "time since the import had last applied all that the source had sent")                           \
    X(import_full_syncs, GAUGE, COUNT, "snapshots that the source began to send")                                                          \
    X(import_partial_syncs, GAUGE, COUNT, "reconnects at which the source resumed without a snapshot")                                     \
    X(import_skipped, GAUGE, COUNT, "keys and other records of the file or snapshot that could not be loaded")                             \
    X(import_skipped_names, TEXT, NONE, "the types in import_skipped, each with its count: `array=2,ReJSON-RL=7`")                         \
    X(import_failed, GAUGE, COUNT, "commands of the source that could not be applied")                                                     \
    X(import_failed_names, TEXT, NONE, "the commands in import_failed, each with its count")                                               \
    X(import_servers, GAUGE, COUNT, "servers that are followed: one, or the primaries of a Redis Cluster, whose numbers are added up")     \
    X(import_stale_keys, GAUGE, COUNT, "keys that may differ from the source's, and are yet to be fetched from it")                        \
    X(import_fetched_keys, GAUGE, COUNT, "fetches of stale keys from the source")                                                          \
    X(import_missing, TEXT, NONE, "what the import lacked when it ended, as ANNEAL IMPORT END reports it")                                 \
    X(import_warning, TEXT, NONE, "says so if the source is only one node of a Redis Cluster, or END could not check evictions")           \
    X(import_unloaded, TEXT, NONE, "a file of Redis in `dir` that this start has not loaded, and why")                                     \
    X(import_last_error, TEXT, NONE, "why the import was last disconnected, or has failed")

struct import_status {
    IMPORT_METRICS(METRIC_FIELD)
};

#endif
