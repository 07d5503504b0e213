/* Finds credentials, region and endpoint where the tools of AWS find them: in the environment and in the files of a profile.
 * The options come before both. README.md has the order. Nothing here uses the network. */
#ifndef ANNEAL_PERSIST_STORE_AWS_H
#define ANNEAL_PERSIST_STORE_AWS_H

#include "persist/store/role.h"

/* Writes NUL-terminated values for the settings that are not given. An endpoint of "" means AWS, and *variant selects the AWS endpoint. */
enum status aws_find_place(const struct store_settings *settings, struct buf *region, struct buf *endpoint, struct aws_variant *variant,
                           struct buf *error) MUST_CHECK;

/* Finds the first source of credentials. *out gets them unless the source is a role, whose service must still be asked.
 * Call credentials_source_fini afterwards, also after a failure. */
enum status aws_find_credentials(const struct store_settings *settings, struct credentials *out, struct credentials_source *source,
                                 struct buf *error) MUST_CHECK;

/* Appends a file of less than `max` bytes to an empty buffer, without copies on the way. ERR_NOT_FOUND, ERR_IO or ERR_TOO_LARGE. */
enum status aws_read_secret_file(const char *path, size_t max, struct buf *out, struct buf *error) MUST_CHECK;

#endif
