package io.forebay.hadoop.events;

import java.util.LinkedHashSet;
import java.util.Set;
import org.apache.hadoop.hdfs.inotify.Event;

/** The changes in one directory that have not been posted yet. */
final class Changes {
  private static final int MAX_ENTRIES = 1000;

  /** Half of what the webhook accepts. One event adds at most two paths of 8,000 characters. */
  private static final int MAX_BYTES = 512 << 10;

  /** Forebay's unfinished uploads, which no mount shows. */
  private static final String STAGED = "/.forebay-upload-";

  private final String prefix;
  private final Set<String> entries = new LinkedHashSet<>();
  private int bytes;

  /** What happened before the start is unknown. */
  private boolean isLost = true;

  Changes(String directory) {
    prefix = directory.endsWith("/") ? directory : directory + "/";
  }

  void add(Event event) {
    switch (event.getEventType()) {
      case CREATE:
        add(((Event.CreateEvent) event).getPath(), false);
        break;
      case CLOSE:
        add(((Event.CloseEvent) event).getPath(), false);
        break;
      case TRUNCATE:
        add(((Event.TruncateEvent) event).getPath(), false);
        break;
      case UNLINK:
        add(((Event.UnlinkEvent) event).getPath(), true);
        break;
      case RENAME:
        add(((Event.RenameEvent) event).getSrcPath(), true);
        add(((Event.RenameEvent) event).getDstPath(), true);
        break;
      case METADATA:
        Event.MetadataUpdateEvent update = (Event.MetadataUpdateEvent) event;
        // A read sets only the access time, and reports -1 for the other one.
        if (update.getMetadataType() == Event.MetadataUpdateEvent.MetadataType.TIMES
            && update.getMtime() >= 0) {
          add(update.getPath(), false);
        }
        break;
      default:
        // APPEND only opens a file, and CLOSE follows.
        break;
    }
  }

  private void add(String path, boolean isRecursive) {
    if (prefix.startsWith(path + "/")) {
      isLost |= isRecursive;
    } else if (path.startsWith(prefix) && !path.contains(STAGED)) {
      String entry = "{\"path\":\"" + escape(path) + "\",\"recursive\":" + isRecursive + "}";
      if (entries.add(entry)) {
        bytes += entry.length();
      }
    }
  }

  /** Notes that anything may have changed. */
  void lose() {
    isLost = true;
  }

  boolean isEmpty() {
    return entries.isEmpty() && !isLost;
  }

  boolean isFull() {
    return entries.size() >= MAX_ENTRIES || bytes >= MAX_BYTES;
  }

  /** Returns them as JSON in ASCII, and forgets them. */
  String take() {
    String list = String.join(",", entries);
    String body = "{\"changes\":[" + list + "],\"lost\":" + isLost + ",\"heartbeat\":true}";
    entries.clear();
    bytes = 0;
    isLost = false;
    return body;
  }

  private static String escape(String text) {
    StringBuilder escaped = new StringBuilder();
    for (char c : text.toCharArray()) {
      if (c < ' ' || c > '~' || c == '"' || c == '\\') {
        escaped.append(String.format("\\u%04x", (int) c));
      } else {
        escaped.append(c);
      }
    }
    return escaped.toString();
  }
}
