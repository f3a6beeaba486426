package ringfence;

import com.google.protobuf.ByteString;
import ringfence.v1.Common.KeyValue;

/**
 * One version of a key.
 *
 * @param claim marks the key of a lock's holder or waiter; those of the lock "a" begin with "a/"
 */
public record Entry(
    ByteString keyBytes,
    ByteString value,
    long createRevision,
    long modRevision,
    long version,
    boolean claim) {
  static Entry of(KeyValue kv) {
    return new Entry(
        kv.getKey(),
        kv.getValue(),
        kv.getCreateRevision(),
        kv.getModRevision(),
        kv.getVersion(),
        kv.getClaim());
  }

  /** Returns the key, decoded as UTF-8. */
  public String key() {
    return keyBytes.toStringUtf8();
  }

  /** Returns the value, decoded as UTF-8. */
  public String text() {
    return value.toStringUtf8();
  }
}
