#include "persist/store/aws.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/log.h"
#include "core/text.h"
#include "persist/store/profile.h"

#define OPTION_FILE_BYTES_MAX 65536
#define SHARED_FILE_BYTES_MAX (1u << 20) /* a config file may have thousands of profiles */

static bool given(const char *text) { return text && *text; }
static const char *text_of(const struct buf *buf) { return (const char *)buf->data; }

static struct bytes variable(const char *name) {
    const char *value = getenv(name);
    return bytes_str(value ? value : "");
}

static struct bytes either(struct bytes first, struct bytes second) { return first.len > 0 ? first : second; }

static void set_text(struct buf *out, struct bytes text) {
    buf_set(out, text);
    buf_put_byte(out, 0);
}

/* -------------------------------------------------------------------- files */

enum status aws_read_secret_file(const char *path, size_t max, struct buf *out, struct buf *error) {
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t got = -1;
    if (fd >= 0) {
        buf_reserve(out, max);
        while (out->len < max && (got = read(fd, out->data + out->len, max - out->len)) > 0) out->len += (size_t)got;
    }
    int cause = errno;
    if (fd >= 0) close(fd);
    if (got == 0) return STATUS_OK;
    if (got > 0)
        buf_printf(error, "%s: %s", path, status_text(STATUS_ERR_TOO_LARGE));
    else
        buf_printf(error, "cannot read %s: %s", path, strerror(cause));
    return got > 0 ? STATUS_ERR_TOO_LARGE : cause == ENOENT || cause == ENOTDIR ? STATUS_ERR_NOT_FOUND : STATUS_ERR_IO;
}

struct shared_file {
    struct buf path, text;
    struct buf absent; /* why the file was not read */
    struct profile_section section;
};

/* The chosen profile, in both files. */
struct profile {
    struct bytes name;
    struct shared_file credentials, config;
};

static struct bytes chosen_profile(void) { return either(variable("AWS_PROFILE"), variable("AWS_DEFAULT_PROFILE")); }

/* A default file may also be unreadable: systemd's ProtectHome hides the home folder from a service. */
static enum status read_shared(struct shared_file *f, const char *variable_name, const char *by_default, struct buf *error) {
    struct bytes named = variable(variable_name), path = either(named, bytes_str(by_default));
    bool at_home = path.len >= 2 && memcmp(path.data, "~/", 2) == 0;
    if (at_home) buf_put_bytes(&f->path, either(variable("HOME"), bytes_str("~")));
    buf_put(&f->path, path.data + at_home, path.len - at_home);
    buf_put_byte(&f->path, 0);
    enum status status = aws_read_secret_file(text_of(&f->path), SHARED_FILE_BYTES_MAX, &f->text, &f->absent);
    f->section.text = buf_bytes(&f->text);
    if (status == STATUS_OK || status == STATUS_ERR_NOT_FOUND || (status == STATUS_ERR_IO && named.len == 0)) return STATUS_OK;
    buf_put_bytes(error, buf_bytes(&f->absent));
    return status;
}

static enum status profile_open(struct profile *p, struct buf *error) {
    *p = (struct profile){.name = either(chosen_profile(), bytes_str("default"))};
    p->credentials.section = (struct profile_section){.kind = "", .name = p->name};
    p->config.section = (struct profile_section){.kind = "profile", .name = p->name};
    enum status status = read_shared(&p->credentials, "AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", error);
    return status == STATUS_OK ? read_shared(&p->config, "AWS_CONFIG_FILE", "~/.aws/config", error) : status;
}

static void close_shared(struct shared_file *f) {
    buf_fini(&f->path);
    credentials_wipe(&f->text);
    buf_fini(&f->absent);
}

static void profile_close(struct profile *p) {
    close_shared(&p->credentials);
    close_shared(&p->config);
}

static struct bytes setting(const struct profile *p, const char *name) {
    return either(profile_value(&p->credentials.section, "", name), profile_value(&p->config.section, "", name));
}

static struct bytes variable_or_setting(const struct profile *p, const char *variable_name, const char *name) {
    return either(variable(variable_name), setting(p, name));
}

static void name_files(const struct profile *p, struct buf *out) {
    buf_printf(out, "profile %.*s of %s and %s", (int)p->name.len, (const char *)p->name.data, text_of(&p->credentials.path),
               text_of(&p->config.path));
    const struct buf *absent = &p->credentials.absent;
    if (absent->len > 0) buf_printf(out, " (%.*s)", (int)absent->len, text_of(absent));
}

/* ------------------------------------------------------- region and endpoint */

static struct bytes region_of(const struct store_settings *settings, const struct profile *p) {
    if (given(settings->region)) return bytes_str(settings->region);
    return either(either(variable("AWS_REGION"), variable_or_setting(p, "AWS_DEFAULT_REGION", "region")), bytes_str("us-east-1"));
}

static struct bytes endpoint_of(const struct profile *p, const char *variable_name, const char *service) {
    struct profile_section services = {p->config.section.text, "services", setting(p, "services")};
    struct bytes ignored = variable_or_setting(p, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls");
    if (bytes_is(ignored, "true")) return bytes_str("");
    return either(either(variable(variable_name), variable("AWS_ENDPOINT_URL")),
                  either(profile_value(&services, service, "endpoint_url"), setting(p, "endpoint_url")));
}

/* The AWS CLI also has use_dualstack_endpoint in the group `s3` of a profile. */
static struct aws_variant variant_of(const struct profile *p, const char *service) {
    struct bytes in_profile =
        either(profile_value(&p->config.section, service, "use_dualstack_endpoint"), setting(p, "use_dualstack_endpoint"));
    return (struct aws_variant){.fips = bytes_is(variable_or_setting(p, "AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint"), "true"),
                                .dual_stack = bytes_is(either(variable("AWS_USE_DUALSTACK_ENDPOINT"), in_profile), "true")};
}

/* Warns if the FIPS setting has no effect. */
static void warn_unless_fips(const char *service, struct bytes endpoint, struct bytes region) {
    if (endpoint.len ? text_has(endpoint, "-fips") : aws_partition_has_fips(region)) return;
    log_line(LOG_WARNING, "object store: AWS_USE_FIPS_ENDPOINT or use_fips_endpoint has no effect on %s, since %s", service,
             endpoint.len ? "its endpoint is configured" : "the region has no FIPS endpoints");
}

enum status aws_find_place(const struct store_settings *settings, struct buf *region, struct buf *endpoint, struct aws_variant *variant,
                           struct buf *error) {
    struct profile p = {0};
    enum status status = given(settings->region) && given(settings->endpoint) ? STATUS_OK : profile_open(&p, error);
    if (status == STATUS_OK) {
        struct bytes name = region_of(settings, &p);
        struct bytes url = given(settings->endpoint) ? bytes_str(settings->endpoint) : endpoint_of(&p, "AWS_ENDPOINT_URL_S3", "s3");
        *variant = variant_of(&p, "s3");
        if (!url.len && aws_region_take_fips(&name)) variant->fips = true;
        if (variant->fips) warn_unless_fips("S3", url, name);
        set_text(region, name);
        set_text(endpoint, url);
    }
    profile_close(&p);
    return status;
}

/* --------------------------------------------------------------------- keys */

static enum status from_texts(const char *id, const char *secret, const char *token, const char *where, struct credentials *out,
                              struct buf *error) {
    if (credentials_set(out, bytes_str(id ? id : ""), bytes_str(secret ? secret : ""), bytes_str(token ? token : ""))) return STATUS_OK;
    if (!given(id) || !given(secret))
        buf_printf(error, "%s: an access key id and its secret are needed", where);
    else
        buf_printf(error, "%s: the access key id or its secret is too long, or has characters that are not allowed", where);
    return STATUS_ERR_INVALID;
}

static enum status from_section(const struct profile_section *section, const char *path, struct credentials *out, struct buf *error) {
    enum status status = credentials_of_section(section, out);
    if (status == STATUS_OK) return status;
    buf_printf(error, "%s in section [%.*s] of %s",
               status == STATUS_ERR_NOT_FOUND ? "no key and secret" : "an invalid key, secret or token", (int)section->name.len,
               (const char *)section->name.data, path);
    return status;
}

/* AWS_PROFILE may be meant for other programs, so [default] serves if the file has no such section. */
static enum status from_option_file(const char *path, struct credentials *out, struct buf *error) {
    struct buf text = {0};
    enum status status = aws_read_secret_file(path, OPTION_FILE_BYTES_MAX, &text, error);
    struct profile_section section = {buf_bytes(&text), "", chosen_profile()};
    if (section.name.len == 0 || !profile_exists(&section)) section.name = bytes_str("default");
    if (status == STATUS_OK)
        status = from_section(&section, path, out, error);
    else if (status == STATUS_ERR_NOT_FOUND)
        status = STATUS_ERR_IO;
    credentials_wipe(&text);
    return status;
}

static bool has_key(const struct shared_file *f) {
    return profile_value(&f->section, "", "aws_access_key_id").len > 0 || profile_value(&f->section, "", "aws_secret_access_key").len > 0;
}

/* -------------------------------------------------------------------- roles */

static enum status from_web_identity(const struct store_settings *settings, const struct profile *p, struct credentials_source *source,
                                     struct buf *error) {
    struct bytes arn = variable_or_setting(p, "AWS_ROLE_ARN", "role_arn"), endpoint = endpoint_of(p, "AWS_ENDPOINT_URL_STS", "sts");
    if (arn.len == 0) {
        buf_put_str(error, "a web identity token file is named, but no role: set AWS_ROLE_ARN, or role_arn in the profile");
        return STATUS_ERR_INVALID;
    }
    source->kind = SOURCE_WEB_IDENTITY;
    source->own_endpoint = endpoint.len > 0;
    set_text(&source->role_arn, arn);
    set_text(&source->session_name, either(variable_or_setting(p, "AWS_ROLE_SESSION_NAME", "role_session_name"), bytes_str("anneal")));
    set_text(&source->token_file, variable_or_setting(p, "AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file"));
    struct aws_variant variant = variant_of(p, "sts");
    variant.fips |= settings->variant.fips; /* the region's name may have asked for FIPS */
    if (variant.fips) warn_unless_fips("STS", endpoint, region_of(settings, p));
    role_sts_url(endpoint, region_of(settings, p), variant, &source->url);
    return STATUS_OK;
}

static enum status from_container(struct bytes relative, struct bytes full, struct credentials_source *source, struct buf *error) {
    source->kind = SOURCE_CONTAINER;
    set_text(&source->token_file, variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"));
    set_text(&source->token, variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"));
    if (role_container_url(relative, full, &source->url)) return STATUS_OK;
    if (relative.len > 0)
        buf_put_str(error, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must begin with a slash");
    else
        buf_put_str(error, "AWS_CONTAINER_CREDENTIALS_FULL_URI must be https, or name loopback or the agent of ECS or EKS");
    return STATUS_ERR_INVALID;
}

/* The last source. Nothing says whether this machine has a role, so a failure must name all other places too. */
static enum status from_instance(const struct profile *p, struct credentials_source *source, struct buf *error) {
    buf_put_str(&source->looked, "no credentials: set object-store-credentials-file, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. "
                                 "Looked at the options, the environment, ");
    name_files(p, &source->looked);
    buf_put_str(&source->looked, ", AWS_WEB_IDENTITY_TOKEN_FILE and AWS_CONTAINER_CREDENTIALS_*");
    if (bytes_is(variable("AWS_EC2_METADATA_DISABLED"), "true")) {
        buf_put_bytes(error, buf_bytes(&source->looked));
        buf_put_str(error, "; AWS_EC2_METADATA_DISABLED turns the instance's role off");
        return STATUS_ERR_NOT_FOUND;
    }
    source->kind = SOURCE_INSTANCE;
    role_instance_url(variable_or_setting(p, "AWS_EC2_METADATA_SERVICE_ENDPOINT", "ec2_metadata_service_endpoint"),
                      variable_or_setting(p, "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "ec2_metadata_service_endpoint_mode"), &source->url);
    return STATUS_OK;
}

/* -------------------------------------------------------------------- order */

/* Ends the search: a later source would give a different identity than the AWS tools use. */
static enum status unsupported(const struct profile *p, const char *what, struct buf *error) {
    name_files(p, error);
    buf_printf(error, " uses %s, which anneal does not support: write its keys to a file, and name that in object-store-credentials-file",
               what);
    return STATUS_ERR_INVALID;
}

static enum status from_profile_or_role(const struct store_settings *settings, const struct profile *p, struct credentials *out,
                                        struct credentials_source *source, struct buf *error) {
    struct bytes relative = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"), full = variable("AWS_CONTAINER_CREDENTIALS_FULL_URI");
    if (!bytes_equal(p->name, bytes_str("default")) && !profile_exists(&p->credentials.section) && !profile_exists(&p->config.section)) {
        buf_put_str(error, "there is no ");
        name_files(p, error);
        buf_put_str(error, ": add it, or change AWS_PROFILE");
        return STATUS_ERR_NOT_FOUND;
    }
    if (setting(p, "role_arn").len > 0 && setting(p, "web_identity_token_file").len == 0)
        return unsupported(p, "role_arn with source_profile or credential_source", error);
    if (variable_or_setting(p, "AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file").len > 0)
        return from_web_identity(settings, p, source, error);
    if (setting(p, "sso_session").len > 0 || setting(p, "sso_start_url").len > 0) return unsupported(p, "SSO", error);
    if (has_key(&p->credentials)) return from_section(&p->credentials.section, text_of(&p->credentials.path), out, error);
    if (setting(p, "login_session").len > 0) return unsupported(p, "login_session", error);
    if (setting(p, "credential_process").len > 0) return unsupported(p, "credential_process", error);
    if (has_key(&p->config)) return from_section(&p->config.section, text_of(&p->config.path), out, error);
    if (relative.len > 0 || full.len > 0) return from_container(relative, full, source, error);
    return from_instance(p, source, error);
}

enum status aws_find_credentials(const struct store_settings *s, struct credentials *out, struct credentials_source *source,
                                 struct buf *error) {
    const char *id = getenv("AWS_ACCESS_KEY_ID"), *secret = getenv("AWS_SECRET_ACCESS_KEY");
    *source = (struct credentials_source){.kind = SOURCE_FIXED};
    if (given(s->access_key_id) || given(s->secret_access_key))
        return from_texts(s->access_key_id, s->secret_access_key, s->session_token, "options", out, error);
    if (!given(s->credentials_file) && (given(id) || given(secret)))
        return from_texts(id, secret, getenv("AWS_SESSION_TOKEN"), "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment", out,
                          error);
    source->kind = SOURCE_FILE;
    if (given(s->credentials_file)) return from_option_file(s->credentials_file, out, error);
    struct profile p;
    enum status status = profile_open(&p, error);
    if (status == STATUS_OK) status = from_profile_or_role(s, &p, out, source, error);
    profile_close(&p);
    return status;
}
