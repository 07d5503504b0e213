/* Geo commands on one node. The replies are those of Redis 7.0. */
#include <math.h>

#include "net/commands/types/geohash.h"
#include "test/unit/net_says.h"

#define SICILY "GEOADD s 13.361389 38.115556 Palermo 15.087269 37.502669 Catania"
#define PALERMO "$7\r\nPalermo\r\n"
#define CATANIA "$7\r\nCatania\r\n"

static void places_are_members_of_a_sorted_set(void **state) {
    (void)state;
    says(n, SICILY, ":2\r\n");
    says(n, "TYPE s", "+zset\r\n");
    says(n, "ZSCORE s Palermo", "$16\r\n3479099956230698\r\n");
    says(n, "GEOPOS s Palermo Rome", "*2\r\n*2\r\n$20\r\n13.36138933897018433\r\n$20\r\n38.11555639549629859\r\n*-1\r\n");
    says(n, "GEOHASH s Catania Rome", "*2\r\n$11\r\nsqdtr74hyu0\r\n$-1\r\n");
    says(n, "GEODIST s Palermo Catania", "$11\r\n166274.1516\r\n");
    says(n, "GEODIST s Palermo Catania MI", "$8\r\n103.3182\r\n");
    says(n, "GEODIST s Palermo Rome", NIL);
    says(n, "ZREM s Palermo", ":1\r\n");
    says(n, "GEOPOS s Palermo", "*1\r\n*-1\r\n");
}

static void geoadd_has_options_of_zadd(void **state) {
    (void)state;
    says(n, SICILY, ":2\r\n");
    says(n, "GEOADD s NX 1 1 Palermo", ":0\r\n");
    says(n, "GEOADD s XX CH 1 1 Palermo 2 2 Rome", ":1\r\n");
    says(n, "GEOADD s NX XX 1 1 Palermo", SYNTAX);
    says(n, "GEOADD s GT 1 1 Palermo", SYNTAX);
    says(n, "GEOADD s 1 1 Palermo 2", SYNTAX);
    says(n, "GEOADD s 1 1 Rome 1 86 Oslo", "-ERR invalid longitude,latitude pair 1.000000,86.000000\r\n");
    says(n, "ZCARD s", ":2\r\n");
    says(n, "SET t 1", OK);
    says(n, "GEOADD t 1 1 Rome", WRONG);
}

static void searches_find_what_is_near(void **state) {
    (void)state;
    says(n, SICILY, ":2\r\n");
    says(n, "GEOSEARCH s FROMLONLAT 15 37 BYRADIUS 200 km ASC", "*2\r\n" CATANIA PALERMO);
    says(n, "GEOSEARCH s FROMLONLAT 15 37 BYRADIUS 200 km COUNT 1 WITHDIST", "*1\r\n*2\r\n" CATANIA "$7\r\n56.4413\r\n");
    says(n, "GEOSEARCH s FROMMEMBER Palermo BYBOX 10 10 km WITHHASH", "*1\r\n*2\r\n" PALERMO ":3479099956230698\r\n");
    says(n, "GEORADIUS s 15 37 100 km", "*1\r\n" CATANIA);
    says(n, "GEORADIUSBYMEMBER s Palermo 200 km DESC", "*2\r\n" CATANIA PALERMO);
    says(n, "GEOSEARCH s FROMMEMBER Rome BYRADIUS 1 m", "-ERR could not decode requested zset member\r\n");
    says(n, "GEOSEARCH none FROMMEMBER Rome BYRADIUS 1 m", NONE);
    says(n, "GEOSEARCH s FROMLONLAT 15 37 BYRADIUS 1 m ANY", "-ERR the ANY argument requires COUNT argument\r\n");
}

static void results_are_stored(void **state) {
    (void)state;
    says(n, SICILY, ":2\r\n");
    char line[] = "GEORADIUS s 15 37 100 km STORE A", *key = &line[sizeof line - 2];
    for (; *key <= 'Z'; ++*key) says(n, line, ":1\r\n"); /* into many shards */
    says(n, "ZRANGE A 0 -1 WITHSCORES", "*2\r\n" CATANIA "$16\r\n3479447370796909\r\n");
    says(n, "GEOSEARCHSTORE a s FROMLONLAT 15 37 BYRADIUS 200 km STOREDIST", ":2\r\n");
    says(n, "ZRANGE a 0 -1", "*2\r\n" CATANIA PALERMO);
    says(n, "GEORADIUS_RO s 15 37 100 km STORE a", SYNTAX);
    says(n, "GEOSEARCHSTORE a none FROMLONLAT 15 37 BYRADIUS 200 km", ":0\r\n");
    says(n, "EXISTS a", ":0\r\n");
}

static struct geo_place random_place(struct rng *rng) {
    return (struct geo_place){(double)rng_below(rng, 360000) / 1000 - 180, (double)rng_below(rng, 140000) / 1000 - 70};
}

/* A cover may leave out no place of its area. It is only useful if it leaves out most others. */
static void a_cover_has_all_places_of_its_area(void **state) {
    (void)state;
    struct rng rng = {0};
    rng_seed(&rng, 1);
    int covered = 0, tries = 200000;
    for (int i = 0; i < tries; i++) {
        struct geo_area area = {.center = random_place(&rng), .radius_m = pow(10, (double)rng_below(&rng, 600) / 100)};
        double reach = area.radius_m / 1e5, distance;
        struct geo_place near = {area.center.longitude + reach * ((double)rng_below(&rng, 200) / 100 - 1),
                                 area.center.latitude + reach * ((double)rng_below(&rng, 200) / 100 - 1)};
        struct geo_place far = random_place(&rng);
        struct geo_range ranges[GEO_RANGES_MAX];
        size_t count = geo_cover(&area, ranges);
        bool has_near = !geo_is_valid(near) || !geo_contains(&area, near, &distance);
        for (size_t r = 0; r < count; r++) {
            has_near |= geo_score(near) >= ranges[r].from && geo_score(near) < ranges[r].to;
            covered += geo_score(far) >= ranges[r].from && geo_score(far) < ranges[r].to;
        }
        assert_true(has_near);
    }
    assert_in_range(covered, 0, tries / 50);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        ON_A_NODE(places_are_members_of_a_sorted_set),
        ON_A_NODE(geoadd_has_options_of_zadd),
        ON_A_NODE(searches_find_what_is_near),
        ON_A_NODE(results_are_stored),
        cmocka_unit_test(a_cover_has_all_places_of_its_area),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
