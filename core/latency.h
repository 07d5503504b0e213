/* Histograms of times. Bucket i has what took at most latency_bucket_us(i) microseconds, and longer than the bucket before. Each power of
 * two is divided into 8 buckets, from 16 on. The last bucket has all that took longer. */
#ifndef ANNEAL_CORE_LATENCY_H
#define ANNEAL_CORE_LATENCY_H

#include <stdint.h>

#define LATENCY_BUCKETS 224U

unsigned latency_bucket_of(uint64_t us);
uint64_t latency_bucket_us(unsigned bucket);
/* Returns how long a part of all took at most, such as 0.99, in microseconds; 0 if the histogram is empty. */
uint64_t latency_percentile_us(const uint64_t counts[LATENCY_BUCKETS], double part);

#endif
