// The time of day of one host in the lab: the kernel's, moved by the number of seconds that a file holds.
// Only the program that loads this library sees it, and not what that program starts.
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *seconds_ahead;

__attribute__((constructor)) static void open_clock(void) {
    const char *path = getenv("SEGUE_LAB_CLOCK");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file >= 0) {
        void *page = mmap(NULL, sizeof *seconds_ahead, PROT_READ, MAP_SHARED, file, 0);
        if (page != MAP_FAILED) seconds_ahead = page;
        close(file);
    }
    unsetenv("LD_PRELOAD");
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    long result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME && seconds_ahead) time->tv_sec += *seconds_ahead;
    return (int)result;
}
