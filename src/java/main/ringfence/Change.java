package ringfence;

import java.util.List;

/**
 * All that happened to the watched keys in one revision.
 *
 * @param snapshot if true, {@code puts} has all keys as of the revision: forget everything earlier
 */
public record Change(long revision, boolean snapshot, List<Entry> puts, List<Entry> deletes) {}
