/* The faults that the tracer can cause. The table at the end names them. */
#include "tracer.h"

#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>

/* EXT4_IOC_SHUTDOWN and its flags, which the headers of Linux before 6.4 lack. */
#define SHUT_DOWN _IOR('X', 125, unsigned)
enum { COMMIT_JOURNAL = 1, DROP_JOURNAL = 2 };

static void fail(struct stop *stop, int error) {
    stop->regs.orig_rax = -1, stop->regs.rax = -error;
    ptrace(PTRACE_SETREGS, stop->thread, 0, &stop->regs);
}

static void end(struct stop *stop, int number) {
    fail(stop, EIO);
    kill(stop->thread, number);
}

/* Direct I/O transfers only whole blocks. */
static int half(struct stop *stop) {
    unsigned long long length = *argument(stop, stop->call->length);
    return length % BLOCK ? length / 2 : length / 2 / BLOCK * BLOCK;
}

static void shorten(struct stop *stop, int unused) {
    struct stop shorter = *stop;
    *argument(&shorter, stop->call->length) = half(stop);
    finish(stop, shorter.regs);
}

/* Covers a new map, after its first bytes, with pages from far beyond the end of the file. They raise SIGBUS as the pages of a bad
 * sector do, while the file keeps its length and times. */
static void spoil_map(struct stop *stop, int kept) {
    struct user_regs_struct regs = stop->regs;
    if (regs.rsi <= kept) kept = 0;
    long address = finish(stop, regs);
    regs.rdi = address + kept, regs.rsi -= kept, regs.r10 |= MAP_FIXED, regs.r9 = 1ULL << 40;
    if (address < 0 || repeat(stop, regs) < 0) errx(BROKEN, "map %s", stop->path);
}

static int is_file(struct stop *stop) {
    struct stat file;
    return !stat(stop->path, &file) && S_ISREG(file.st_mode);
}

static void shrink(struct stop *stop, int unused) {
    struct stat file;
    finish(stop, stop->regs);
    if (stat(stop->path, &file) || truncate(stop->path, file.st_size / 2)) err(BROKEN, "shrink %s", stop->path);
}

/* Puts ../other/PATH in the place of PATH. */
static void replace(struct stop *stop, int unused) {
    char here[PATH_MAX], other[LONGEST + 16];
    finish(stop, stop->regs);
    if (!getcwd(here, sizeof here)) err(BROKEN, "getcwd");
    sprintf(other, "../other%s", stop->path + strlen(here));
    if (link(other, "../next") || rename("../next", stop->path)) err(BROKEN, "replace %s", stop->path);
}

/* Takes all free space from the tmpfs that is mounted at "out". */
static void fill(struct stop *stop, int unused) {
    struct statfs space;
    char options[64];
    /* One block must be in use, because a size of 0 means that there is no limit. */
    int fd = open("out", O_TMPFILE | O_WRONLY, 0600);
    if (write(fd, "x", 1) != 1) err(BROKEN, "fill");
    /* A write of another thread may still be using more blocks. */
    for (int attempt = 0; attempt < 1000; attempt++, usleep(10000)) {
        if (fstatfs(fd, &space) || space.f_type != TMPFS_MAGIC) errx(BROKEN, "out is not a tmpfs");
        sprintf(options, "nr_blocks=%lu", space.f_blocks - space.f_bfree);
        if (!mount(NULL, "out", NULL, MS_REMOUNT, options)) return;
    }
    err(BROKEN, "fill");
}

/* Stops the ext4 at "out" without writing its cached data. This would ruin any other file system, so it first proves
 * that the device is the image ../disk.img. */
static void shut_down(struct stop *stop, int journal) {
    char name[64], backing[PATH_MAX], image[PATH_MAX];
    struct stat out;
    int fd = open("out", O_RDONLY);
    if (fstat(fd, &out) || !realpath("../disk.img", image)) err(BROKEN, "shut down");
    sprintf(name, "/sys/dev/block/%u:%u/loop/backing_file", major(out.st_dev), minor(out.st_dev));
    FILE *loop = fopen(name, "r");
    if (!loop || fscanf(loop, "%4095[^\n]", backing) != 1 || strcmp(backing, image)) errx(BROKEN, "out is not on %s", image);
    if (ioctl(fd, SHUT_DOWN, &journal)) err(BROKEN, "shut down");
}

/* Creates ../paused, and waits until the test has removed it. With a signal, the program gets that right after the call. */
static void await_test(struct stop *stop, int number) {
    int fd = creat("../paused", 0600);
    if (fd < 0 || close(fd)) err(BROKEN, "pause");
    while (!access("../paused", F_OK)) usleep(10000);
    if (!number) return;
    finish(stop, stop->regs);
    kill(stop->thread, number);
}

static const struct fault FAULTS[] = {
    /* For runs in which N is 0. */
    {""},
    /* In place of the call. */
    {"EIO", fail, EIO},
    {"ENOSPC", fail, ENOSPC},
    {"EACCES", fail, EACCES},
    {"EINVAL", fail, EINVAL},
    {"EMFILE", fail, EMFILE},
    {"kill", end, SIGKILL},
    {"short", shorten, .applies = half},
    /* Right after the call. */
    {"bad-map", spoil_map, 2 * BLOCK},
    {"bad-maps", spoil_map, 0, .lasts = 1},
    {"shrink", shrink, .applies = is_file},
    {"replace", replace, .applies = is_file},
    /* Just before the call. */
    {"fill", fill},
    {"pause", await_test},
    {"pause-and-kill", await_test, SIGKILL},
    {"shut-down", shut_down, DROP_JOURNAL, .follows_exit = 1},
    {"commit-and-shut-down", shut_down, COMMIT_JOURNAL, .follows_exit = 1},
};

const struct fault *fault_named(const char *name) {
    for (size_t at = 0; at < sizeof FAULTS / sizeof *FAULTS; at++)
        if (!strcmp(FAULTS[at].name, name)) return &FAULTS[at];
    errx(BROKEN, "unknown fault %s", name);
}
