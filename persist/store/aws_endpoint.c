#include "persist/store/aws_endpoint.h"

#include "core/text.h"

static const struct partition {
    const char *region_prefix, *domain, *dual_stack_domain;
    bool lacks_fips, sts_is_always_fips;
} partitions[] = {
    {"cn-", ".amazonaws.com.cn", ".api.amazonwebservices.com.cn", true, false},
    {"eusc-", ".amazonaws.eu", ".api.amazonwebservices.eu", false, false},
    {"us-gov-", ".amazonaws.com", ".api.aws", false, true},
    {"us-iso-", ".c2s.ic.gov", ".api.aws.ic.gov", false, false},
    {"us-isob-", ".sc2s.sgov.gov", ".api.aws.scloud", false, false},
    {"eu-isoe-", ".cloud.adc-e.uk", ".api.cloud-aws.adc-e.uk", false, false},
    {"us-isof-", ".csp.hci.ic.gov", ".api.aws.hci.ic.gov", false, false},
    {"", ".amazonaws.com", ".api.aws", false, false},
};

static const struct partition *partition_of(struct bytes region) {
    const struct partition *p = partitions;
    while (*p->region_prefix && !text_starts_with(region, p->region_prefix)) p++;
    return p;
}

bool aws_region_take_fips(struct bytes *region) {
    return text_take_prefix(region, bytes_str("fips-")) || text_take_suffix(region, bytes_str("-fips"));
}

bool aws_partition_has_fips(struct bytes region) { return !partition_of(region)->lacks_fips; }
bool aws_same_partition(struct bytes region, struct bytes other) { return partition_of(region) == partition_of(other); }

void aws_s3_host(struct bytes region, struct aws_variant variant, struct buf *out) {
    const struct partition *p = partition_of(region);
    buf_printf(out, "s3%s%s.%.*s%s", variant.fips && !p->lacks_fips ? "-fips" : "", variant.dual_stack ? ".dualstack" : "", (int)region.len,
               (const char *)region.data, p->domain);
}

void aws_sts_host(struct bytes region, struct aws_variant variant, struct buf *out) {
    const struct partition *p = partition_of(region);
    bool names_fips = variant.fips && !p->lacks_fips && (variant.dual_stack || !p->sts_is_always_fips);
    buf_printf(out, "sts%s.%.*s%s", names_fips ? "-fips" : "", (int)region.len, (const char *)region.data,
               variant.dual_stack ? p->dual_stack_domain : p->domain);
}

/* True for a label such as eu-west-1. In "s3-fips.s3-eu-west-1" the first label is a bucket, and the second is not a region. */
static bool is_region(struct bytes label) {
    size_t dashes = 0;
    for (size_t i = 0; i < label.len; i++) dashes += label.data[i] == '-';
    return dashes >= 2 && !text_has(label, ".") && !text_starts_with(label, "s3");
}

bool aws_is_s3_host(struct bytes host, struct bytes near, struct bytes *region) {
    if (!text_take_suffix(&host, bytes_str(partition_of(near)->domain)) || !text_take_prefix(&host, bytes_str("s3"))) return false;
    bool is_one_label = !text_has(host, "."); /* older and temporary hosts: s3-eu-west-1, s3-4kq7 */
    text_take_prefix(&host, bytes_str("-fips"));
    text_take_prefix(&host, bytes_str(".dualstack"));
    bool has_region = text_take_prefix(&host, bytes_str(is_one_label ? "-" : ".")) && is_region(host);
    *region = has_region ? host : bytes_str("");
    return has_region ? aws_same_partition(host, near) : is_one_label;
}
