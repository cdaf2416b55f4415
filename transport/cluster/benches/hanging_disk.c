// For LD_PRELOAD: syncs do not return while the file $HANGS_WHILE exists.
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_later(long call, int file) {
    while (access(getenv("HANGS_WHILE"), F_OK) == 0) {
        usleep(10000);
    }
    return syscall(call, file);
}

int fsync(int file) { return sync_later(SYS_fsync, file); }
int fdatasync(int file) { return sync_later(SYS_fdatasync, file); }
