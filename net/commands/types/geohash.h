/* Places on the earth as numbers, so that a sorted set can find the ones that are near.
 *
 * A place is a longitude and a latitude in degrees. Its geohash cuts both ranges into 2^26 steps and mixes the bits of the two step numbers:
 * the lowest bit is of the latitude, the next one of the longitude, and so on. So places with the same first bits are in the same cell of a
 * grid, and a cell is one range of geohashes. The numbers are those of Redis, whose grid ends at the latitudes ±85.05112878.
 *
 * Pure arithmetic: the functions use no memory but what they are given. */
#ifndef ANNEAL_NET_COMMANDS_GEOHASH_H
#define ANNEAL_NET_COMMANDS_GEOHASH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define GEO_LONGITUDE_MAX 180.0
#define GEO_LATITUDE_MAX 85.05112878
#define GEO_TEXT_LEN 11

struct geo_place {
    double longitude, latitude;
};

/* False: the grid does not reach there. */
bool geo_is_valid(struct geo_place p);
/* The geohash, as the score of a sorted set. */
double geo_score(struct geo_place p);
/* The middle of the cell with this score. Any score has one, even if no place was stored with it. */
struct geo_place geo_place_of(double score);
/* The standard geohash, "sqc8b49rny0", whose grid reaches to the poles. Not terminated. */
void geo_print(struct geo_place p, char out[GEO_TEXT_LEN]);
double geo_distance_m(struct geo_place a, struct geo_place b);

/* A circle, or a box whose sides run north and east. */
struct geo_area {
    struct geo_place center;
    bool is_box;
    double radius_m;          /* of a circle */
    double width_m, height_m; /* of a box */
};
/* Returns whether the place is in the area, and its distance from the center. */
bool geo_contains(const struct geo_area *area, struct geo_place p, double *distance_m);

/* Scores in [from, to). */
struct geo_range {
    double from, to;
};
#define GEO_RANGES_MAX 9
/* Finds the cells that cover an area: the one with its center, and those of the eight around it that it reaches. Returns how many there
 * are. Their order is that in which Redis lists members that are not sorted. */
size_t geo_cover(const struct geo_area *area, struct geo_range out[GEO_RANGES_MAX]);

#endif
