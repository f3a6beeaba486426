// ZooKeeper's C client keeps its session, ephemeral node and watch while each member is killed.
// The test's runner bounds the waits.

#include <assert.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

static atomic_int changes;

static void on_event(zhandle_t *zk, int type, int state, const char *path, void *context) {
    (void)zk, (void)context;
    assert(state != ZOO_EXPIRED_SESSION_STATE);
    if (type == ZOO_CHANGED_EVENT && strcmp(path, "/c") == 0) changes++;
}

static void await_connection(zhandle_t *zk) {
    while (zoo_exists(zk, "/", 0, NULL) != ZOK) usleep(100000);
}

static void expect_data(zhandle_t *zk, const char *wanted) {
    char data[16] = {0};
    int length = sizeof data - 1;
    assert(zoo_get(zk, "/c", 1, data, &length, NULL) == ZOK);
    assert(strcmp(data, wanted) == 0);
}

static void multi_is_atomic(zhandle_t *zk) {
    char path[64];
    struct Stat stat;
    zoo_op_t ops[3];
    zoo_op_result_t results[3];
    zoo_set_op_init(&ops[0], "/c", "two", 3, -1, &stat);
    zoo_create_op_init(&ops[1], "/c/child", "", 0, &ZOO_OPEN_ACL_UNSAFE, 0, path, sizeof path);
    zoo_check_op_init(&ops[2], "/c", 1);
    assert(zoo_multi(zk, 3, ops, results) == ZOK);
    assert(stat.version == 1 && strcmp(path, "/c/child") == 0);

    zoo_set_op_init(&ops[0], "/c", "bad", 3, -1, &stat);
    assert(zoo_multi(zk, 3, ops, results) == ZNODEEXISTS);
    assert(results[1].err == ZNODEEXISTS && results[2].err == ZRUNTIMEINCONSISTENCY);
}

int main(int count, char **arguments) {
    assert(count == 2);
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    zhandle_t *zk = zookeeper_init(arguments[1], on_event, 40000, NULL, NULL, 0);
    assert(zk);
    await_connection(zk);
    char own[64];
    struct Stat stat;
    assert(zoo_create(zk, "/c", "one", 3, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0) == ZOK);
    assert(zoo_create2(zk, "/c/own-", NULL, -1, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL_SEQUENTIAL,
                       own, sizeof own, &stat) == ZOK);
    assert(strcmp(own, "/c/own-0000000000") == 0);
    multi_is_atomic(zk);
    expect_data(zk, "two");

    puts("ready");
    fflush(stdout);
    while (access("killed", F_OK) != 0) usleep(50000);

    await_connection(zk);
    assert(zoo_exists(zk, own, 0, &stat) == ZOK);
    assert(stat.ephemeralOwner == zoo_client_id(zk)->client_id);
    assert(changes == 0);
    // A member that had no majority during the kills may still close the connection.
    int code;
    while ((code = zoo_set(zk, "/c", "three", 5, -1)) == ZCONNECTIONLOSS) await_connection(zk);
    assert(code == ZOK);
    while (changes == 0) usleep(50000);
    expect_data(zk, "three");
    struct String_vector children;
    assert(zoo_get_children(zk, "/c", 0, &children) == ZOK && children.count == 2);
    deallocate_String_vector(&children);
    zookeeper_close(zk);
    return 0;
}
