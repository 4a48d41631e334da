/* Runs a program, logs its system calls on files, and makes one of them fail. For Linux on x86-64.
 *
 *     tracer LOG SCOPE KINDS N FAULT PROGRAM [ARGUMENT...]
 *
 * LOG gets a line "MARK KIND PATH" for each call. A call counts (mark "+", otherwise "-") if KINDS names its kind and
 * its path is in the directory SCOPE. The N-th call that counts (mark "!") gets FAULT, one of those in faults.c. With
 * the FAULT "record", nothing fails, and LOG also gets the changes (mark "="; see record.c). The exit code is that of
 * the program, or 128 + its signal.
 *
 * A preloaded library would miss the calls that rustix makes without libc. strace counts each thread on its own, and
 * can only pretend that a write was short. */
#include "tracer.h"

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <sys/prctl.h>
#include <sys/uio.h>
#include <sys/wait.h>

static const struct call CALLS[] = {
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
    {SYS_mmap, "map", .fd = 5},
    {SYS_write, "write", .fd = 1, .length = 3},
    {SYS_pwrite64, "write", .fd = 1, .length = 3, .offset = 4},
    {SYS_writev, "write", .fd = 1},
    {SYS_pwritev, "write", .fd = 1, .offset = 4},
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
    {SYS_rename, "rename", .path = 2, .old_path = 1},
    {SYS_renameat, "rename", .fd = 3, .path = 4, .old_fd = 1, .old_path = 2},
    {SYS_renameat2, "rename", .fd = 3, .path = 4, .old_fd = 1, .old_path = 2},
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
static char scope[PATH_MAX];
static FILE *calls;
static const char *kinds;
static const struct fault *fault;
static long countdown;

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

unsigned long long *argument(struct stop *stop, int position) {
    static unsigned long long none;
    struct user_regs_struct *regs = &stop->regs;
    return (unsigned long long *[]){&none, &regs->rdi, &regs->rsi, &regs->rdx, &regs->r10, &regs->r8}[position];
}

int resolve(struct stop *stop, int fd_position, int path_position, char *path) {
    int thread = stop->thread, fd = fd_position ? (int)*argument(stop, fd_position) : AT_FDCWD;
    unsigned long long address = *argument(stop, path_position);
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

long finish(struct stop *stop, struct user_regs_struct regs) {
    int status;
    ptrace(PTRACE_SETREGS, stop->thread, 0, &regs);
    ptrace(PTRACE_SYSCALL, stop->thread, 0, 0);
    if (waitpid(stop->thread, &status, __WALL) < 0 || status >> 8 != (SIGTRAP | 0x80)) errx(BROKEN, "a call did not end");
    /* The program relies on the kernel to preserve the registers of the arguments. */
    stop->regs.rax = ptrace(PTRACE_PEEKUSER, stop->thread, offsetof(struct user, regs.rax), 0);
    ptrace(PTRACE_SETREGS, stop->thread, 0, &stop->regs);
    return stop->regs.rax;
}

long repeat(struct stop *stop, struct user_regs_struct regs) {
    enum { SYSCALL_INSTRUCTION_BYTES = 2 };
    struct stop again = *stop;
    again.regs.rip -= SYSCALL_INSTRUCTION_BYTES, again.regs.rax = regs.orig_rax;
    ptrace(PTRACE_SETREGS, stop->thread, 0, &again.regs);
    /* A signal handler must not run between the two calls, so its signal is sent again afterwards. */
    int status, held = 0;
    for (;; held = WSTOPSIG(status)) {
        ptrace(PTRACE_CONT, stop->thread, 0, 0);
        if (waitpid(stop->thread, &status, __WALL) < 0 || !WIFSTOPPED(status)) errx(BROKEN, "a call did not start");
        if (status >> 16 == PTRACE_EVENT_SECCOMP) break;
    }
    long result = finish(&again, regs);
    ptrace(PTRACE_SETREGS, stop->thread, 0, &stop->regs);
    if (held) kill(child, held);
    return result;
}

/* Handles the start of a call. */
static void enter(pid_t thread) {
    struct stop stop = {thread};
    unsigned long index;
    if (ptrace(PTRACE_GETEVENTMSG, thread, 0, &index) || ptrace(PTRACE_GETREGS, thread, 0, &stop.regs)) return;
    const struct call *call = stop.call = &CALLS[index];
    if (!resolve(&stop, call->fd, call->path, stop.path)) return;

    stop.kind = *argument(&stop, call->flags) & (O_ACCMODE | O_CREAT | O_TRUNC) ? "create" : call->kind;
    int counts = strstr(kinds, stop.kind) && !strncmp(stop.path, scope, strlen(scope));
    counts = counts && (!fault || !fault->applies || fault->applies(&stop));
    int hit = counts && fault && countdown == 1;
    if (counts && !(hit && fault->lasts)) countdown--;
    fprintf(calls, "%c %s %s\n", hit ? '!' : counts ? '+' : '-', stop.kind, stop.path);
    if (hit) fault->cause(&stop, fault->value);
    if (counts && !fault) record(&stop, calls);
}

static void forward(int number) { kill(child, number); }

int main(int count, char **words) {
    if (count < 7) errx(BROKEN, "usage: tracer LOG SCOPE KINDS N FAULT PROGRAM [ARGUMENT...]");
    kinds = words[3], countdown = atol(words[4]);
    if (strcmp(words[5], "record")) fault = fault_named(words[5]);
    if (!(calls = fopen(words[1], "we")) || !realpath(words[2], scope) || (child = fork()) < 0) err(BROKEN, "start");
    if (!child) start(words + 6);
    signal(SIGTERM, forward);

    int status;
    long options = PTRACE_O_TRACESECCOMP | PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACECLONE | PTRACE_O_TRACEFORK |
                   PTRACE_O_TRACEVFORK | PTRACE_O_TRACEEXEC | PTRACE_O_EXITKILL;
    if (waitpid(child, &status, 0) < 0 || ptrace(PTRACE_SETOPTIONS, child, 0, options)) err(BROKEN, "ptrace");
    ptrace(PTRACE_CONT, child, 0, 0);
    for (pid_t thread; (thread = waitpid(-1, &status, __WALL)) > 0;) {
        if (!WIFSTOPPED(status)) {
            if (thread != child) continue;
            if (countdown > 0 && fault && fault->follows_exit) fault->cause(NULL, fault->value);
            return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
        }
        long event = status >> 16, number = WSTOPSIG(status);
        if (event == PTRACE_EVENT_SECCOMP) enter(thread);
        ptrace(PTRACE_CONT, thread, 0, !event && number != SIGSTOP ? number : 0);
    }
    err(BROKEN, "wait");
}
