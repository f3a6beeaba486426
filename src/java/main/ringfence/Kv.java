package ringfence;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.protobuf.ByteString;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import ringfence.v1.KvOuterClass.Compare;
import ringfence.v1.KvOuterClass.DeleteRequest;
import ringfence.v1.KvOuterClass.PutRequest;
import ringfence.v1.KvOuterClass.RangeRequest;
import ringfence.v1.KvOuterClass.RangeResponse;
import ringfence.v1.KvOuterClass.TxnOp;
import ringfence.v1.KvOuterClass.TxnRequest;
import ringfence.v1.KvOuterClass.TxnResponse;

/**
 * Reads and writes keys. Reads are linearizable. Writes are retried, and take effect once; an
 * interrupted one may still take effect. {@link Settings#numberedWrites} describes the exception.
 * Text is encoded as UTF-8.
 */
public final class Kv {
  private final Ringfence client;
  private final Lock fence;

  Kv(Ringfence client, Lock fence) {
    this.client = client;
    this.fence = fence;
  }

  static ByteString bytes(String text, String what) {
    var bytes = ByteString.copyFromUtf8(Objects.requireNonNull(text, what));
    // The encoder writes "?" for such a character, so different names would become one.
    if (!bytes.toStringUtf8().equals(text)) {
      throw new IllegalArgumentException("the " + what + " has half of a surrogate pair");
    }
    return bytes;
  }

  /** Returns a key, if it exists. */
  public Optional<Entry> get(String key) throws InterruptedException {
    return read(RangeRequest.newBuilder().setKey(bytes(key, "key"))).getKvsList().stream()
        .findFirst()
        .map(Entry::of);
  }

  /** Returns all keys with a prefix, in order and as of one revision. */
  public List<Entry> list(String prefix) throws InterruptedException {
    var entries = new ArrayList<Entry>();
    var request = RangeRequest.newBuilder().setKey(bytes(prefix, "prefix")).setPrefix(true);
    while (true) {
      RangeResponse page = read(request);
      page.getKvsList().forEach(kv -> entries.add(Entry.of(kv)));
      if (!page.getMore()) {
        return entries;
      }
      if (request.getPrefix()) {
        byte[] end = prefix.getBytes(UTF_8);
        if (end.length > 0) {
          end[end.length - 1]++; // UTF-8 has no byte 0xff, so this can't overflow.
        }
        request
            .setPrefix(false)
            .setRangeEnd(ByteString.copyFrom(end))
            .setFromKey(end.length == 0)
            .setRevision(page.getHeader().getRevision());
      }
      // The next page repeats the last key, because a longer key could exceed the limit.
      int last = entries.size() - 1;
      request.setKey(
          page.getKvsCount() > 1
              ? entries.remove(last).keyBytes()
              : entries.get(last).keyBytes().concat(ByteString.copyFrom(new byte[1])));
    }
  }

  /** Writes a key, and returns the revision of the write. */
  public long put(String key, byte[] value) throws InterruptedException {
    return write(putOp(key, value)).getHeader().getRevision();
  }

  /** Writes a key as text, and returns the revision of the write. */
  public long put(String key, String value) throws InterruptedException {
    return put(key, bytes(value, "value").toByteArray());
  }

  /** Writes a key if it still has this {@link Entry#modRevision}. With 0, it must not exist. */
  public boolean compareAndSet(String key, long modRevision, byte[] value)
      throws InterruptedException {
    Settings.require(modRevision >= 0, "the revision must not be negative; 0 means a missing key");
    var unchanged = Compare.newBuilder().setKey(bytes(key, "key")).setModRevision(modRevision);
    var inner = TxnRequest.newBuilder().addCompare(unchanged).addThen(putOp(key, value));
    return write(TxnOp.newBuilder().setTxn(inner)).getResponses(0).getTxn().getSucceeded();
  }

  /** Like {@link #compareAndSet(String, long, byte[])}, for text. */
  public boolean compareAndSet(String key, long modRevision, String value)
      throws InterruptedException {
    return compareAndSet(key, modRevision, bytes(value, "value").toByteArray());
  }

  /** Deletes a key, and returns whether it existed. */
  public boolean delete(String key) throws InterruptedException {
    var delete = DeleteRequest.newBuilder().setKey(bytes(key, "key"));
    return write(TxnOp.newBuilder().setDelete(delete)).getResponses(0).getDelete().getDeleted() > 0;
  }

  private static TxnOp.Builder putOp(String key, byte[] value) {
    Objects.requireNonNull(value, "value");
    return TxnOp.newBuilder()
        .setPut(
            PutRequest.newBuilder().setKey(bytes(key, "key")).setValue(ByteString.copyFrom(value)));
  }

  private Limit limit() {
    checkFence();
    return fence == null ? client.calls.transfer() : Limit.until(fence.session.ending);
  }

  private void checkFence() {
    if (fence != null) {
      fence.checkWritable();
    }
  }

  private void noteProgress(int pauseChange) {
    if (fence != null) {
      fence.session.noteProgress(pauseChange);
    }
  }

  private RangeResponse read(RangeRequest.Builder request) throws InterruptedException {
    noteProgress(1);
    try {
      return client.calls.call(limit(), Rpc.RANGE, request.build());
    } catch (RingfenceException error) {
      checkFence();
      throw error;
    } finally {
      noteProgress(-1);
    }
  }

  private TxnResponse write(TxnOp.Builder operation) throws InterruptedException {
    Limit limit = limit();
    var txn = TxnRequest.newBuilder().addThen(operation);
    if (fence == null) {
      return client.writer.write(txn.build(), limit);
    }
    txn.addCompare(Compare.newBuilder().setKey(fence.claim.getName()).setHolds(fence.token()));
    noteProgress(1);
    try {
      TxnResponse answer =
          fence.session.write(client.calls, limit, Rpc.TXN, id -> txn.setRequestId(id).build());
      if (!answer.getSucceeded()) {
        fence.revoke();
        fence.check();
      }
      return answer;
    } catch (RingfenceException error) {
      checkFence();
      throw error;
    } finally {
      noteProgress(-1);
    }
  }
}
