package ringfence;

import java.time.Instant;
import ringfence.v1.Common.Claim;
import ringfence.v1.Common.LockMode;

/**
 * One owner of a lock.
 *
 * @param owner describes its process
 * @param value its note, or the value that a leader has published
 * @param session the id that {@code ringfence session list} shows
 * @param shared true for a shared lock or a semaphore
 * @param since the time of the grant, by the clock of the cluster's leader
 */
public record Holder(
    String owner, long token, String value, String session, boolean shared, Instant since) {
  static Holder of(Claim claim) {
    return new Holder(
        claim.getSessionOwner(),
        claim.getToken(),
        claim.getValue().toStringUtf8(),
        String.format("%016x", claim.getSessionId()),
        claim.getMode() != LockMode.LOCK_MODE_EXCLUSIVE,
        Instant.ofEpochMilli(claim.getGrantedWallMs()));
  }
}
