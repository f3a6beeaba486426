import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import io.etcd.jetcd.watch.WatchResponse;
import java.util.concurrent.LinkedBlockingQueue;

/** The holder of ../stock_clients.py on jetcd. */
final class Holder {
  public static void main(String[] arguments) throws Exception {
    Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> fail(error));
    var client = Client.builder().endpoints("http://127.0.0.1:" + arguments[0]).build();
    var responses = new LinkedBlockingQueue<WatchResponse>();
    var prefix = WatchOption.builder().isPrefix(true).withCreateNotify(true).build();
    client.getWatchClient().watch(bytes("events/"), prefix, responses::add, Holder::fail);
    responses.take();

    var name = arguments[1];
    long lease = client.getLeaseClient().grant(Long.parseLong(arguments[2])).get().getID();
    client.getLeaseClient().keepAlive(lease, Observers.observer(renewed -> {}));
    var lock = client.getLockClient().lock(bytes(name), lease).get().getKey();
    System.out.println("holds " + lock);
    while (true) {
      for (var event : responses.take().getEvents()) {
        var key = event.getKeyValue().getKey().toString();
        System.out.println("event " + key + " " + event.getKeyValue().getValue().size());
        if (key.startsWith("events/check-")) {
          client.getLeaseClient().keepAliveOnce(lease).get();
          readAndCopy(client, name, event.getKeyValue());
        } else if (key.equals("events/release")) {
          client.getLockClient().unlock(lock).get();
          System.out.println("released");
        }
      }
    }
  }

  private static void readAndCopy(Client client, String name, KeyValue event) throws Exception {
    var store = client.getKVClient();
    var data = store.get(bytes("data/"), GetOption.builder().isPrefix(true).build()).get();
    int read = data.getKvs().stream().mapToInt(one -> one.getValue().size()).sum();
    store.put(bytes("copies/" + name + "/" + event.getKey()), event.getValue()).get();
    System.out.println("done " + event.getKey() + " " + read);
  }

  private static void fail(Throwable error) {
    System.out.println(error);
    Runtime.getRuntime().halt(1);
  }

  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }
}
