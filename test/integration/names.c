/* The name server of a server under test: NAMES=folder LD_PRELOAD=names.so anneal-server ...
 *
 * Each name is a file of the folder, with its addresses. "fail" stands for SERVFAIL, and "hang" holds a lookup until the file changes. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define TEXT_BYTES 1024

static char *read_name(const char *name, char text[TEXT_BYTES]) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", getenv("NAMES"), name); /* NOLINT(concurrency-mt-unsafe): no thread sets a variable */
    FILE *file = fopen(path, "r");
    text[file ? fread(text, 1, TEXT_BYTES - 1, file) : 0] = 0;
    if (file) fclose(file);
    return text;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *req, struct addrinfo **pai) {
    int (*next)(const char *, const char *, const struct addrinfo *, struct addrinfo **) = dlsym(RTLD_NEXT, "getaddrinfo");
    struct addrinfo numeric = *req, **end = pai;
    char text[TEXT_BYTES], *rest = NULL;
    numeric.ai_flags |= AI_NUMERICHOST;
    if (next(name, service, &numeric, pai) == 0) return 0;
    while (strcmp(read_name(name, text), "hang") == 0) usleep(10000);
    if (strcmp(text, "fail") == 0) return EAI_AGAIN;
    for (const char *ip = strtok_r(text, " ", &rest); ip; ip = strtok_r(NULL, " ", &rest))
        if (next(ip, service, &numeric, end) == 0) end = &(*end)->ai_next;
    return end == pai ? EAI_NONAME : 0;
}
