package ringfence;

/** A lock or a leadership is no longer held. Stop the work that it protects. */
public final class LockLostException extends RingfenceException {
  private static final long serialVersionUID = 1;

  LockLostException(String name, String why) {
    super(RingfenceException.Kind.LOCK_LOST, "the lock \"" + name + "\" was lost: " + why);
  }
}
