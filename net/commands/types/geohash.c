#include "net/commands/types/geohash.h"

#include <math.h>

#define STEP_BITS 26u /* of each coordinate in a score */
#define EARTH_RADIUS_M 6372797.560856
#define HALF_EQUATOR_M 20037726.37 /* half the width of the map */
#define RADIAN (M_PI / 180.0)

static double radians(double degrees) { return degrees * RADIAN; }
static double degrees(double radians) { return radians / RADIAN; }

/* ------------------------------------------------------------------- cells */

/* A cell of the grid that cuts each coordinate into 2^bits steps. The place at the upper end of a range is one step beyond the last cell. */
struct cell {
    uint32_t column, row; /* from the west, from the south */
    unsigned bits;
};

/* Moves bit n to bit 2n. */
static uint64_t spread(uint32_t number) {
    uint64_t x = number;
    x = (x | x << 16) & 0x0000ffff0000ffff;
    x = (x | x << 8) & 0x00ff00ff00ff00ff;
    x = (x | x << 4) & 0x0f0f0f0f0f0f0f0f;
    x = (x | x << 2) & 0x3333333333333333;
    return (x | x << 1) & 0x5555555555555555;
}

/* Moves bit 2n to bit n, and drops the others. */
static uint32_t gather(uint64_t x) {
    x &= 0x5555555555555555;
    x = (x | x >> 1) & 0x3333333333333333;
    x = (x | x >> 2) & 0x0f0f0f0f0f0f0f0f;
    x = (x | x >> 4) & 0x00ff00ff00ff00ff;
    x = (x | x >> 8) & 0x0000ffff0000ffff;
    return (uint32_t)(x | x >> 16);
}

static uint64_t mix(struct cell c) { return spread(c.row) | spread(c.column) << 1; }

static struct cell cell_at(struct geo_place p, double latitude_max, unsigned bits) {
    double steps = (double)(1ull << bits);
    double column = (p.longitude + GEO_LONGITUDE_MAX) / (2 * GEO_LONGITUDE_MAX), row = (p.latitude + latitude_max) / (2 * latitude_max);
    return (struct cell){(uint32_t)(column * steps), (uint32_t)(row * steps), bits};
}

/* The border between the cells `at - 1` and `at`. */
static double border(uint32_t at, double max, unsigned bits) { return -max + at * 1.0 / (double)(1ull << bits) * (2 * max); }
static double west(struct cell c) { return border(c.column, GEO_LONGITUDE_MAX, c.bits); }
static double east(struct cell c) { return border(c.column + 1, GEO_LONGITUDE_MAX, c.bits); }
static double south(struct cell c) { return border(c.row, GEO_LATITUDE_MAX, c.bits); }
static double north(struct cell c) { return border(c.row + 1, GEO_LATITUDE_MAX, c.bits); }

static double clamp(double x, double max) { return x > max ? max : x < -max ? -max : x; }

bool geo_is_valid(struct geo_place p) { return fabs(p.longitude) <= GEO_LONGITUDE_MAX && fabs(p.latitude) <= GEO_LATITUDE_MAX; }

double geo_score(struct geo_place p) { return (double)mix(cell_at(p, GEO_LATITUDE_MAX, STEP_BITS)); }

/* ZADD can store any score. One that is no geohash reads as it does in Redis on x86, where C leaves the conversion open. */
static uint64_t bits_of(double score) {
    if (score >= 0x1p64) return 0;
    if (score >= 0) return (uint64_t)score;
    return score >= -0x1p63 ? (uint64_t)(int64_t)score : 1ull << 63;
}

struct geo_place geo_place_of(double score) {
    uint64_t bits = bits_of(score);
    struct cell c = {gather(bits >> 1), gather(bits), STEP_BITS};
    return (struct geo_place){clamp((west(c) + east(c)) / 2, GEO_LONGITUDE_MAX), clamp((south(c) + north(c)) / 2, GEO_LATITUDE_MAX)};
}

void geo_print(struct geo_place p, char out[GEO_TEXT_LEN]) {
    static const char letters[] = "0123456789bcdefghjkmnpqrstuvwxyz";
    uint64_t bits = mix(cell_at(p, 90, STEP_BITS));
    for (unsigned i = 0; i < GEO_TEXT_LEN - 1; i++) out[i] = letters[bits >> (2 * STEP_BITS - 5 * (i + 1)) & 31];
    out[GEO_TEXT_LEN - 1] = '0'; /* 52 bits are ten letters and a rest, which Redis leaves out */
}

/* --------------------------------------------------------------- distances */

/* The haversine formula. On one meridian it is an arc, whose last digits differ from the formula's. */
double geo_distance_m(struct geo_place a, struct geo_place b) {
    double a_latitude = radians(a.latitude), b_latitude = radians(b.latitude);
    double u = sin((b_latitude - a_latitude) / 2), v = sin((radians(b.longitude) - radians(a.longitude)) / 2);
    if (v == 0) return EARTH_RADIUS_M * fabs(b_latitude - a_latitude);
    double half_chord = sqrt(u * u + cos(a_latitude) * cos(b_latitude) * v * v);
    return 2.0 * EARTH_RADIUS_M * asin(half_chord > 1 ? 1 : half_chord); /* rounding must not make it no number */
}

/* A box is as wide at the place's latitude as at its center, so it is no rectangle on a map. */
bool geo_contains(const struct geo_area *area, struct geo_place p, double *distance_m) {
    double arc_m = EARTH_RADIUS_M * radians(fabs(p.latitude - area->center.latitude));
    if (arc_m > (area->is_box ? area->height_m / 2 : area->radius_m) + 1) return false; /* needs no sines; the metre is for their rounding */
    if (area->is_box) {
        struct geo_place across = {area->center.longitude, p.latitude};
        if (geo_distance_m(p, across) > area->width_m / 2 || geo_distance_m(across, area->center) > area->height_m / 2) return false;
    }
    *distance_m = geo_distance_m(area->center, p);
    return area->is_box || *distance_m <= area->radius_m;
}

/* ------------------------------------------------------------------- cover */

/* The degrees between which an area lies. */
struct frame {
    double west, east, south, north;
};

static struct frame frame_of(const struct geo_area *a) {
    double high = degrees((a->is_box ? a->height_m / 2 : a->radius_m) / EARTH_RADIUS_M);
    /* The area spans most degrees of longitude at the end that is nearer to a pole. */
    double widest = a->center.latitude < 0 ? a->center.latitude - high : a->center.latitude + high;
    double wide = degrees((a->is_box ? a->width_m / 2 : a->radius_m) / EARTH_RADIUS_M / cos(radians(widest)));
    return (struct frame){a->center.longitude - wide, a->center.longitude + wide, a->center.latitude - high, a->center.latitude + high};
}

/* How fine the grid may be, so that a cell and its neighbours hold a circle of this radius. */
static unsigned bits_for(double radius_m, double latitude) {
    if (radius_m == 0) return STEP_BITS;
    int bits = -1;
    for (; radius_m < HALF_EQUATOR_M; radius_m *= 2) bits++;
    if (fabs(latitude) > 66) bits--; /* cells are narrower towards the poles */
    if (fabs(latitude) > 80) bits--;
    return bits < 1 ? 1 : bits > (int)STEP_BITS ? STEP_BITS : (unsigned)bits;
}

/* The grid has no edges: west of the first column is the last one. */
static struct cell beside(struct cell c, int columns, int rows) {
    uint32_t mask = (1u << c.bits) - 1;
    if (columns) c.column = (c.column + (uint32_t)columns) & mask;
    if (rows) c.row = (c.row + (uint32_t)rows) & mask;
    return c;
}

static bool neighbours_reach(struct cell c, const struct frame *f) {
    return north(beside(c, 0, 1)) >= f->north && south(beside(c, 0, -1)) <= f->south && east(beside(c, 1, 0)) >= f->east &&
           west(beside(c, -1, 0)) <= f->west;
}

/* Returns whether the area may reach into the cell that is so many columns and rows beside c. */
static bool is_needed(struct cell c, const struct frame *f, int columns, int rows) {
    if (c.bits < 2) return true;
    return !(rows < 0 && south(c) < f->south) && !(rows > 0 && north(c) > f->north) && !(columns < 0 && west(c) < f->west) &&
           !(columns > 0 && east(c) > f->east);
}

static struct geo_range range_of(struct cell c) {
    unsigned shift = 2 * (STEP_BITS - c.bits);
    uint64_t bits = mix(c);
    return (struct geo_range){(double)(bits << shift), (double)((bits + 1) << shift)};
}

size_t geo_cover(const struct geo_area *area, struct geo_range out[GEO_RANGES_MAX]) {
    static const struct {
        int columns, rows;
    } order[GEO_RANGES_MAX] = {{0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
    struct frame frame = frame_of(area);
    double radius_m = area->is_box ? sqrt(area->width_m / 2 * (area->width_m / 2) + area->height_m / 2 * (area->height_m / 2)) : area->radius_m;
    unsigned bits = bits_for(radius_m, area->center.latitude);
    struct cell center = cell_at(area->center, GEO_LATITUDE_MAX, bits);
    if (bits > 1 && !neighbours_reach(center, &frame)) center = cell_at(area->center, GEO_LATITUDE_MAX, bits - 1);
    size_t count = 0;
    for (size_t i = 0; i < GEO_RANGES_MAX; i++) {
        if (!is_needed(center, &frame, order[i].columns, order[i].rows)) continue;
        struct geo_range range = range_of(beside(center, order[i].columns, order[i].rows));
        /* A grid of two columns and two rows has the same cell in the east and in the west. */
        if (!count || range.from != out[count - 1].from) out[count++] = range;
    }
    return count;
}
