"""The holder of ../stock_clients.py on python-etcd3 or etcd3gw, whose APIs are nearly the same."""

import sys

import etcd3
import etcd3gw


def main(port: int, name: str, ttl: int) -> None:
    if name == "etcd3gw":
        client = etcd3gw.client("127.0.0.1", port)
        watch, _ = client.watch_prefix("events/")
        events = ((event["kv"]["key"].decode(), event["kv"]["value"]) for event in watch)
    else:
        client = etcd3.client("127.0.0.1", port)
        watch, _ = client.watch_prefix("events/")
        events = ((event.key.decode(), event.value) for event in watch)
    lock = client.lock(name, ttl)
    assert lock.acquire()
    print("holds", lock.key, flush=True)
    for key, value in events:
        print("event", key, len(value), flush=True)
        if key.startswith("events/check-"):
            lock.refresh()
            assert lock.is_acquired()
            read = sum(len(data) for data, _ in client.get_prefix("data/"))
            client.put(f"copies/{name}/{key}", value)
            print("done", key, read, flush=True)
        elif key == "events/release":
            assert lock.release()
            print("released", flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2], int(sys.argv[3]))
