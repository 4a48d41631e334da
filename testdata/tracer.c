/* Runs a program, logs its system calls on files, and makes one of them fail. For Linux on x86-64.
 *
 *     tracer LOG KINDS N FAULT PROGRAM [ARGUMENT...]
 *
 * LOG gets a line "MARK KIND PATH" for each call. A call counts (mark "+", otherwise "-") if KINDS names its kind and
 * its path is in the working directory. The N-th call that counts (mark "!") gets FAULT: EIO, ENOSPC, EACCES, "short"
 * or "kill". The exit code is that of the program, or 128 + its signal.
 *
 * A preloaded library would miss the calls that rustix makes without libc. strace counts each thread on its own, and
 * can only pretend that a write was short. */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/user.h>
#include <sys/wait.h>
#include <unistd.h>

enum { BROKEN = 125, BLOCK = 4096 };

/* The last four fields are positions of arguments, counted from 1. */
static const struct call {
    unsigned number;
    const char *kind;
    int fd, path, length, flags;
} CALLS[] = {
    {SYS_open, "open", .path = 1, .flags = 2},
    {SYS_openat, "open", .fd = 1, .path = 2, .flags = 3},
    {SYS_stat, "stat", .path = 1},
    {SYS_lstat, "stat", .path = 1},
    {SYS_fstat, "stat", .fd = 1},
    {SYS_newfstatat, "stat", .fd = 1, .path = 2},
    {SYS_statx, "stat", .fd = 1, .path = 2},
    {SYS_read, "read", .fd = 1, .length = 3},
    {SYS_pread64, "read", .fd = 1, .length = 3},
    {SYS_readv, "read", .fd = 1},
    {SYS_preadv, "read", .fd = 1},
    {SYS_getdents64, "read", .fd = 1},
    {SYS_mmap, "read", .fd = 5},
    {SYS_write, "write", .fd = 1, .length = 3},
    {SYS_pwrite64, "write", .fd = 1, .length = 3},
    {SYS_writev, "write", .fd = 1},
    {SYS_pwritev, "write", .fd = 1},
    {SYS_copy_file_range, "write", .fd = 3},
    {SYS_sendfile, "write", .fd = 1},
    {SYS_fallocate, "write", .fd = 1},
    {SYS_ftruncate, "write", .fd = 1},
    {SYS_chmod, "write", .path = 1},
    {SYS_fchmod, "write", .fd = 1},
    {SYS_chown, "write", .path = 1},
    {SYS_lchown, "write", .path = 1},
    {SYS_fchown, "write", .fd = 1},
    {SYS_fsync, "sync", .fd = 1},
    {SYS_fdatasync, "sync", .fd = 1},
    {SYS_syncfs, "sync", .fd = 1},
    {SYS_rename, "rename", .path = 2},
    {SYS_renameat, "rename", .fd = 3, .path = 4},
    {SYS_renameat2, "rename", .fd = 3, .path = 4},
    {SYS_linkat, "rename", .fd = 3, .path = 4},
    {SYS_mkdir, "mkdir", .path = 1},
    {SYS_mkdirat, "mkdir", .fd = 1, .path = 2},
    {SYS_unlink, "remove", .path = 1},
    {SYS_unlinkat, "remove", .fd = 1, .path = 2},
    {SYS_rmdir, "remove", .path = 1},
    {SYS_flock, "lock", .fd = 1},
    {SYS_connect, "network", .fd = 1},
    {SYS_bind, "network", .fd = 1},
};
enum { COUNT = sizeof CALLS / sizeof *CALLS };

static pid_t child;
static char root[PATH_MAX];
static FILE *calls;
static const char *kinds, *fault;
static long countdown;
/* The registers before a call was shortened. The program relies on the kernel to preserve them. */
static struct user_regs_struct original;

/* Starts the program with a filter that stops it only at CALLS. */
static void start(char **words) {
    struct sock_filter rules[2 * COUNT + 2], *rule = rules;
    *rule++ = (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr));
    for (int at = 0; at < COUNT; at++) {
        *rule++ = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, CALLS[at].number, 0, 1);
        *rule++ = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRACE | at);
    }
    *rule++ = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
    struct sock_fprog filter = {rule - rules, rules};
    if (ptrace(PTRACE_TRACEME, 0, 0, 0) || raise(SIGSTOP)) err(BROKEN, "ptrace");
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter))
        err(BROKEN, "seccomp");
    execvp(words[0], words);
    err(BROKEN, "%s", words[0]);
}

/* Joins the path of a descriptor and a name in the thread's memory. Returns 0 if the call is not about a file. */
static int resolve(pid_t thread, int fd, unsigned long long address, char *path) {
    char link[64], base[PATH_MAX] = "", name[PATH_MAX] = "";
    struct iovec here = {name, sizeof name - 1}, there = {(void *)address, sizeof name - 1};
    if (address && process_vm_readv(thread, &here, 1, &there, 1, 0) < 0) return 0;
    if (name[0] != '/') {
        if (fd == AT_FDCWD) sprintf(link, "/proc/%d/cwd", thread);
        else sprintf(link, "/proc/%d/fd/%d", thread, fd);
        if (readlink(link, base, sizeof base - 1) < 0) return 0;
    }
    return sprintf(path, "%s%s%s", base, base[0] && name[0] ? "/" : "", name);
}

/* Handles the start of a call. Returns whether the thread must stop again at its end. */
static int enter(pid_t thread) {
    struct user_regs_struct regs;
    unsigned long index;
    char path[2 * PATH_MAX];
    if (ptrace(PTRACE_GETEVENTMSG, thread, 0, &index) || ptrace(PTRACE_GETREGS, thread, 0, &regs)) return 0;
    const struct call *call = &CALLS[index];
    unsigned long long none = 0, *arg[] = {&none, &regs.rdi, &regs.rsi, &regs.rdx, &regs.r10, &regs.r8};
    if (!resolve(thread, call->fd ? (int)*arg[call->fd] : AT_FDCWD, *arg[call->path], path)) return 0;

    const char *kind = *arg[call->flags] & (O_ACCMODE | O_CREAT | O_TRUNC) ? "create" : call->kind;
    /* Direct I/O transfers only whole blocks. */
    unsigned long long length = *arg[call->length], half = length % BLOCK ? length / 2 : length / 2 / BLOCK * BLOCK;
    int shortens = !strcmp(fault, "short");
    int counts = strstr(kinds, kind) && !strncmp(path, root, strlen(root)) && (!shortens || half);
    int hit = counts && --countdown == 0;
    fprintf(calls, "%c %s %s\n", hit ? '!' : counts ? '+' : '-', kind, path);
    if (!hit) return 0;

    original = regs;
    if (shortens) {
        *arg[call->length] = half;
    } else {
        regs.orig_rax = -1;
        regs.rax = !strcmp(fault, "ENOSPC") ? -ENOSPC : !strcmp(fault, "EACCES") ? -EACCES : -EIO;
    }
    ptrace(PTRACE_SETREGS, thread, 0, &regs);
    if (!strcmp(fault, "kill")) kill(child, SIGKILL);
    return shortens;
}

static void leave(pid_t thread) {
    original.rax = ptrace(PTRACE_PEEKUSER, thread, offsetof(struct user, regs.rax), 0);
    ptrace(PTRACE_SETREGS, thread, 0, &original);
}

static void forward(int number) { kill(child, number); }

int main(int count, char **words) {
    if (count < 6) errx(BROKEN, "usage: tracer LOG KINDS N FAULT PROGRAM [ARGUMENT...]");
    kinds = words[2], countdown = atol(words[3]), fault = words[4];
    if (!(calls = fopen(words[1], "we")) || !getcwd(root, sizeof root) || (child = fork()) < 0) err(BROKEN, "start");
    if (!child) start(words + 5);
    signal(SIGTERM, forward);

    int status;
    long options = PTRACE_O_TRACESECCOMP | PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACECLONE | PTRACE_O_TRACEFORK |
                   PTRACE_O_TRACEVFORK | PTRACE_O_TRACEEXEC | PTRACE_O_EXITKILL;
    if (waitpid(child, &status, 0) < 0 || ptrace(PTRACE_SETOPTIONS, child, 0, options)) err(BROKEN, "ptrace");
    ptrace(PTRACE_CONT, child, 0, 0);
    for (pid_t thread; (thread = waitpid(-1, &status, __WALL)) > 0;) {
        if (!WIFSTOPPED(status)) {
            if (thread == child) return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
            continue;
        }
        long event = status >> 16, number = WSTOPSIG(status), again = 0, passed = 0;
        if (event == PTRACE_EVENT_SECCOMP) again = enter(thread);
        else if (number == (SIGTRAP | 0x80)) leave(thread);
        else if (!event && number != SIGSTOP) passed = number;
        ptrace(again ? PTRACE_SYSCALL : PTRACE_CONT, thread, 0, passed);
    }
    err(BROKEN, "wait");
}
