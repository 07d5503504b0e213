/* Options from the files and the environment of the operating system. */
#ifndef ANNEAL_CORE_CONFIG_POSIX_H
#define ANNEAL_CORE_CONFIG_POSIX_H

#include "core/config.h"
#include "core/keyring.h"

extern const struct config_files config_os_files;

/* Loads the file (NULL: none), then the variables that begin with ANNEAL_, then the arguments. Later ones replace earlier ones. */
enum status config_load_all(struct config *config, const char *file, int argc, char *const *argv, struct buf *error) MUST_CHECK;
/* Writes the current options into the file. If that puts a secret there, only its owner may read it afterwards. */
enum status config_save(const struct config *config, const char *file, struct buf *error) MUST_CHECK;
/* Reads the key file that an option names, as keyring_parse does. Returns STATUS_ERR_NOT_FOUND, and no error, if the option is empty. */
enum status config_read_keys(const struct config *config, int option, const char *purpose, struct keyring *ring,
                             struct buf *error) MUST_CHECK;

#endif
