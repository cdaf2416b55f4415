// A resolver for LD_PRELOAD, which asks no name server. `Network` in main.rs describes its files.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *port, const struct addrinfo *hints,
                struct addrinfo **found) {
    int is_dead = access("dead", F_OK) == 0;
    if (is_dead || access("slow", F_OK) == 0) {
        close(creat("hindered", 0600));
        sleep(5);
    }
    if (is_dead) return EAI_AGAIN;

    FILE *record = fopen(name, "r");
    if (!record) return EAI_NONAME;
    int subnet, member;
    int fields = fscanf(record, "127.%d.0.%d", &subnet, &member);
    fclose(record);
    if (fields != 2) return EAI_FAIL;

    // Each host has its own proxy to the member.
    char address[64];
    snprintf(address, sizeof address, "127.%d.%s.%d", subnet, getenv("SCENES_HOST"), member);
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    return real(address, port, hints, found);
}
