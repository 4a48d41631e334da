/* What the parts of the tracer share. Start reading at main.c. */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/user.h>
#include <unistd.h>

enum { BROKEN = 125, BLOCK = 4096, LONGEST = 2 * PATH_MAX };

struct call {
    unsigned number;
    const char *kind;
    /* Positions of arguments, counted from 1. */
    int fd, path, length, flags, offset, old_fd, old_path;
};

/* A thread that has stopped at the start of a call. */
struct stop {
    pid_t thread;
    const struct call *call;
    const char *kind;
    struct user_regs_struct regs;
    char path[LONGEST];
};

struct fault {
    const char *name;
    void (*cause)(struct stop *, int value);
    int value;
    /* Whether a call can have this fault. NULL means that every call can. */
    int (*applies)(struct stop *);
    /* Whether all later calls get the fault too. */
    int lasts;
    /* Whether the fault comes after the end of a program that makes fewer than N calls. */
    int follows_exit;
};

/* Returns the register of an argument. Position 0 has the value 0. */
unsigned long long *argument(struct stop *, int position);
/* Joins the path of a descriptor and a name in the thread's memory. Returns 0 if the call is not about a file. */
int resolve(struct stop *, int fd_position, int path_position, char *path);
/* Makes the call with these registers, and returns its result. No other traced call starts in the meantime. */
long finish(struct stop *, struct user_regs_struct);
/* Makes a finished call again with these registers. The program sees only the first result. */
long repeat(struct stop *, struct user_regs_struct);

const struct fault *fault_named(const char *name);
/* Finishes the call, and logs what it changed. */
void record(struct stop *, FILE *log);
