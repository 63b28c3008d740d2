/* Gives a process a wrong clock and a slow disk, by two numbers in a file that a test changes at any time.
 *
 * Preloaded into the agents of such machines. Only the wall clock is wrong, as on a machine whose time is set. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static const volatile struct {
    long long seconds_ahead;
    long long seconds_per_flush;
} *faults;

__attribute__((constructor)) static void begin(void) {
    const char *path = getenv("PM_TEST_FAULTS");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0)
        return;
    void *seen = mmap(NULL, sizeof *faults, PROT_READ, MAP_SHARED, file, 0);
    close(file);
    if (seen != MAP_FAILED)
        faults = seen;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real)
        real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    int failed = real(clock, now);
    if (!failed && clock == CLOCK_REALTIME && faults)
        now->tv_sec += faults->seconds_ahead;
    return failed;
}

static int flush(const char *name, int file) {
    if (faults && faults->seconds_per_flush)
        sleep(faults->seconds_per_flush);
    return ((int (*)(int))dlsym(RTLD_NEXT, name))(file);
}

int fsync(int file) { return flush("fsync", file); }

int fdatasync(int file) { return flush("fdatasync", file); }
