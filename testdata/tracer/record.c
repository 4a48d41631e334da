/* Logs what each successful call changed. Files and directories appear as their inode numbers, because their names
 * change.
 *
 *     = new INODE file|dir       from now on, the number means a new, empty file or directory
 *     = entry DIR INODE NAME     the name refers to INODE, or to nothing if that is 0
 *     = write INODE OFFSET HEX
 *     = length INODE BYTES
 *     = sync INODE               fsync or fdatasync
 *     = syncfs INODE
 *
 * It looks at the file after the call, so it need not know how each call passes its bytes. */
#include "tracer.h"

static void entry(char *path, FILE *log) {
    struct stat named, directory;
    if (lstat(path, &named)) named.st_ino = 0;
    char *slash = strrchr(path, '/');
    *slash = 0;
    if (stat(path, &directory)) err(BROKEN, "%s", path);
    fprintf(log, "= entry %lu %lu %s\n", directory.st_ino, named.st_ino, slash + 1);
}

static void bytes(const char *link, ino_t inode, long offset, long length, FILE *log) {
    FILE *file = fopen(link, "r");
    if (!file || fseek(file, offset, SEEK_SET)) err(BROKEN, "%s", link);
    fprintf(log, "= write %lu %ld ", inode, offset);
    for (int byte; length-- && (byte = getc(file)) != EOF;) fprintf(log, "%02x", byte);
    fprintf(log, "\n");
    fclose(file);
}

static long position(pid_t thread, int fd) {
    char name[64];
    long offset;
    sprintf(name, "/proc/%d/fdinfo/%d", thread, fd);
    FILE *info = fopen(name, "r");
    if (!info || fscanf(info, "pos: %ld", &offset) != 1) err(BROKEN, "%s", name);
    fclose(info);
    return offset;
}

static void record_on_descriptor(struct stop *stop, FILE *log) {
    const struct call *call = stop->call;
    struct stat before, after;
    char link[64];
    int fd = *argument(stop, call->fd);
    sprintf(link, "/proc/%d/fd/%d", stop->thread, fd);
    if (stat(link, &before)) err(BROKEN, "%s", link);
    long offset = call->offset ? (long)*argument(stop, call->offset) : position(stop->thread, fd);
    long result = finish(stop, stop->regs);
    if (result < 0 || stat(link, &after)) return;
    if (!strcmp(stop->kind, "sync")) fprintf(log, "= %s %lu\n", call->number == SYS_syncfs ? "syncfs" : "sync", after.st_ino);
    if (result > 0) bytes(link, after.st_ino, offset, result, log);
    if (call->number == SYS_fallocate && *argument(stop, 2) & FALLOC_FL_PUNCH_HOLE)
        bytes(link, after.st_ino, *argument(stop, 3), *argument(stop, 4), log);
    if (after.st_size != before.st_size) fprintf(log, "= length %lu %ld\n", after.st_ino, after.st_size);
}

static void record_on_name(struct stop *stop, FILE *log) {
    const struct call *call = stop->call;
    struct stat before = {0}, after = {0};
    char link[64], old[LONGEST];
    stat(stop->path, &before);
    long result = finish(stop, stop->regs);
    if (result < 0) return;
    sprintf(link, "/proc/%d/fd/%ld", stop->thread, result);
    int opens = !strcmp(stop->kind, "create");
    stat(opens ? link : stop->path, &after);
    if (after.st_ino == before.st_ino) {
        if (after.st_size != before.st_size) fprintf(log, "= length %lu %ld\n", after.st_ino, after.st_size);
        return;
    }
    if (opens || !strcmp(stop->kind, "mkdir")) fprintf(log, "= new %lu %s\n", after.st_ino, opens ? "file" : "dir");
    /* With O_TMPFILE, the file has no name. */
    if (!opens || after.st_nlink) entry(stop->path, log);
    if (call->old_path && resolve(stop, call->old_fd, call->old_path, old)) entry(old, log);
}

void record(struct stop *stop, FILE *log) { (stop->call->path ? record_on_name : record_on_descriptor)(stop, log); }
