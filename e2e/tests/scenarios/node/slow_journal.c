/* For LD_PRELOAD: gives the journal of a master a disk on which a sync takes a quarter of a second. */
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
    char thread[16] = "";
    prctl(PR_GET_NAME, thread);
    if (strcmp(thread, "raft-log") == 0) {
        usleep(250000);
    }
    return syscall(SYS_fdatasync, file);
}
