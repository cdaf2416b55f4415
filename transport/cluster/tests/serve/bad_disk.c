// A bad disk, for LD_PRELOAD. Each variable names a file.
//
// - HANGS_WHILE: syncs do not return while it exists.
// - IS_SLOW_WHILE: each sync takes 400 ms while it exists.
// - UNREADABLE: reads of its first sector fail with EIO, as long as it has this name.
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int exists(const char *variable) {
    const char *path = getenv(variable);
    return path && access(path, F_OK) == 0;
}

static int sync_later(long call, int file) {
    while (exists("HANGS_WHILE")) {
        usleep(10000);
    }
    if (exists("IS_SLOW_WHILE")) {
        usleep(400000);
    }
    return syscall(call, file);
}

int fsync(int file) { return sync_later(SYS_fsync, file); }
int fdatasync(int file) { return sync_later(SYS_fdatasync, file); }

ssize_t pread64(int file, void *bytes, size_t count, off64_t offset) {
    const char *path = getenv("UNREADABLE");
    struct stat bad, own;
    if (path && offset < 4096 && stat(path, &bad) == 0 && fstat(file, &own) == 0 &&
        bad.st_dev == own.st_dev && bad.st_ino == own.st_ino) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_pread64, file, bytes, count, offset);
}
