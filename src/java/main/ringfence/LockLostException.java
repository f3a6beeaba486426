package ringfence;

/** A lock or a leadership is no longer held. Stop the work that it protects. */
public final class LockLostException extends RingfenceException {
  private static final long serialVersionUID = 1;

  /** Tells the losses of two locks apart, even if they have the same name. */
  final long session;

  /** The lease still lasted, so the program itself has told the work to stop. */
  final boolean isCleanStop;

  LockLostException(Lock lock, String why) {
    super(RingfenceException.Kind.LOCK_LOST, "the lock \"" + lock.name() + "\" was lost: " + why);
    session = lock.session.id;
    isCleanStop = lock.session.isAlive();
  }
}
