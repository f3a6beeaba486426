// Adds distance and a slow disk to servers in any language, without root. Needs Linux 5.19.
//
//   delay links MICROSECONDS FROM:TO...   forwards loopback ports, with this delay in each direction
//   delay syncs MICROSECONDS COMMAND...   runs the command, and delays each fsync and fdatasync

#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NEVER INT64_MAX
// Three members need fewer than a hundred sockets. Further connections are closed.
#define SOCKETS_MAX 1024
// Above this many queued bytes, the sender must wait. It allows 1 GB/s at a delay of 15 ms.
#define QUEUED_MAX (16 << 20)

// Bytes that wait for their time. An empty item is the end of a stream.
struct item {
    struct item *next;
    int64_t due_us;
    size_t size, sent;
    char bytes[];
};

struct queue {
    struct item *first, *last;
    size_t size;
};

static int64_t delay_us;

static int64_t now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * INT64_C(1000000) + now.tv_nsec / 1000;
}

static void push(struct queue *queue, const void *bytes, size_t size) {
    struct item *item = malloc(sizeof *item + size);
    if (!item) err(1, "allocate");
    *item = (struct item){.due_us = now_us() + delay_us, .size = size};
    memcpy(item->bytes, bytes, size);
    *(queue->first ? &queue->last->next : &queue->first) = item;
    queue->last = item;
    queue->size += size;
}

static void pop(struct queue *queue) {
    struct item *item = queue->first;
    queue->first = item->next;
    queue->size -= item->size;
    free(item);
}

static int64_t due_us(const struct queue *queue) {
    return queue->first ? queue->first->due_us : NEVER;
}

static void poll_until(struct pollfd *polled, int count, int64_t until_us) {
    int64_t now = now_us(), left = until_us > now ? until_us - now : 0;
    struct timespec timeout = {left / 1000000, left % 1000000 * 1000};
    if (ppoll(polled, count, until_us == NEVER ? NULL : &timeout, NULL) < 0) err(1, "poll");
}

// Makes this process wake on time, and end with its parent.
static void become_helper(void) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    prctl(PR_SET_TIMERSLACK, 1);
    // Only root may do this. Without it, busy CPUs make the delays a little longer.
    setpriority(PRIO_PROCESS, 0, -15);
}

// Indexed by file descriptor. A listener has a `target` port, and a connection has a `peer`.
static struct end {
    int target, peer, ended;
    struct queue outgoing;
} ends[SOCKETS_MAX];
static int ends_used;

static struct sockaddr_in loopback(int port) {
    return (struct sockaddr_in){AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {0}};
}

static void add(int fd, struct end end) {
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    ends[fd] = end;
    if (fd >= ends_used) ends_used = fd + 1;
}

static void drop(int fd) {
    while (ends[fd].outgoing.first) pop(&ends[fd].outgoing);
    ends[fd] = (struct end){0};
    close(fd);
}

// Tries for a second. A member that starts would retry a refused connection, but its connection
// to this proxy has succeeded already.
static int dial(int port) {
    struct sockaddr_in address = loopback(port);
    for (int attempt = 0; attempt < 100; attempt++) {
        int fd = socket(AF_INET, SOCK_STREAM, 0);
        if (connect(fd, &address, sizeof address) == 0) return fd;
        close(fd);
        usleep(10000);
    }
    return -1;
}

static void admit(int listener) {
    int near = accept(listener, NULL, NULL), far = near < 0 ? -1 : dial(ends[listener].target);
    if (far < 0 || far >= SOCKETS_MAX) {
        close(near);
        close(far);
        return;
    }
    add(near, (struct end){.peer = far});
    add(far, (struct end){.peer = near});
}

static void receive(int fd) {
    static char bytes[120 << 10];
    ssize_t size = recv(fd, bytes, sizeof bytes, MSG_DONTWAIT);
    if (size < 0 && errno == EAGAIN) return;
    ends[fd].ended = size <= 0;
    push(&ends[ends[fd].peer].outgoing, bytes, size > 0 ? size : 0);
}

static void deliver(int fd, int64_t now) {
    for (struct queue *queue = &ends[fd].outgoing; due_us(queue) <= now;) {
        struct item *item = queue->first;
        size_t left = item->size - item->sent;
        ssize_t sent = send(fd, item->bytes + item->sent, left, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (sent < 0 && errno == EAGAIN) return;
        if (sent <= 0) {
            drop(ends[fd].peer);
            drop(fd);
        } else if ((item->sent += sent) == item->size) {
            pop(queue);
        }
    }
}

static void delay_links(char **routes) {
    become_helper();
    for (; *routes; routes++) {
        int from, to, fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        if (sscanf(*routes, "%d:%d", &from, &to) != 2) errx(2, "%s isn't FROM:TO", *routes);
        struct sockaddr_in address = loopback(from);
        if (bind(fd, &address, sizeof address) || listen(fd, 128)) err(1, "listen on %d", from);
        add(fd, (struct end){.target = to});
    }
    puts("ready");
    fflush(stdout);
    for (;;) {
        struct pollfd polled[SOCKETS_MAX];
        int count = 0;
        int64_t now = now_us(), next = NEVER;
        for (int fd = 0; fd < ends_used; fd++) deliver(fd, now);
        for (int fd = 0; fd < ends_used; fd++) {
            struct end *end = &ends[fd];
            int reads = end->peer && !end->ended && ends[end->peer].outgoing.size < QUEUED_MAX;
            int64_t due = due_us(&end->outgoing);
            short events = (reads || end->target ? POLLIN : 0) | (due <= now ? POLLOUT : 0);
            if (events) polled[count++] = (struct pollfd){fd, events, 0};
            if (due > now && due < next) next = due;
        }
        poll_until(polled, count, next);
        for (struct pollfd *one = polled; one < polled + count; one++) {
            if (!(one->events & POLLIN) || !(one->revents & ~POLLOUT)) continue;
            (ends[one->fd].target ? admit : receive)(one->fd);
        }
    }
}

// Lets each held sync go on after the delay. Syncs of different threads wait side by side.
static void release_syncs(int listener) {
    become_helper();
    for (struct queue held = {0};;) {
        struct pollfd polled = {listener, POLLIN, 0};
        poll_until(&polled, 1, due_us(&held));
        if (polled.revents & POLLHUP) exit(0);
        struct seccomp_notif call = {0};
        if (polled.revents && ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0) {
            struct seccomp_notif_resp go_on = {call.id, 0, 0, SECCOMP_USER_NOTIF_FLAG_CONTINUE};
            push(&held, &go_on, sizeof go_on);
        }
        for (; due_us(&held) <= now_us(); pop(&held))
            ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, held.first->bytes);
    }
}

// Go doesn't call the C library, so a preloaded library would miss etcd's syncs. The kernel's
// filter sees all of them, and doesn't slow other calls. The command keeps this process's id.
static void delay_syncs(char **command) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    // Without the second flag, each of the Go runtime's signals would start a delay again.
    int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter);
    if (listener < 0) err(1, "delaying syncs needs seccomp of Linux 5.19 or later");
    pid_t helper = fork();
    if (helper < 0) err(1, "fork");
    if (helper == 0) release_syncs(listener);
    execvp(*command, command);
    err(1, "run %s", *command);
}

int main(int count, char **words) {
    if (count > 3) {
        delay_us = atol(words[2]);
        if (strcmp(words[1], "links") == 0) delay_links(words + 3);
        if (strcmp(words[1], "syncs") == 0) delay_syncs(words + 3);
    }
    errx(2, "usage: delay links MICROSECONDS FROM:TO... | delay syncs MICROSECONDS COMMAND...");
}
