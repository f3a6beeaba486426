package ringfence;

import ringfence.v1.Common.Claim;

/**
 * A candidate of an election.
 *
 * @param id the value that it published, such as its address
 * @param owner describes its process
 */
public record Participant(String id, boolean isLeader, long token, String owner) {
  static Participant of(Claim claim) {
    return new Participant(
        claim.getValue().toStringUtf8(),
        claim.getOwner(),
        claim.getToken(),
        claim.getSessionOwner());
  }

  /** Returns {@link #id}, under Curator's name. */
  public String getId() {
    return id;
  }
}
