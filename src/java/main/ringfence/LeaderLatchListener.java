package ringfence;

/** Hears of a latch's terms. The calls alternate, and never overlap. */
public interface LeaderLatchListener {
  /** A term has begun. Start the work and return, because {@link #notLeader} waits for that. */
  void isLeader();

  /** The term is over. The latch resigns and campaigns again only after this has returned. */
  void notLeader();
}
