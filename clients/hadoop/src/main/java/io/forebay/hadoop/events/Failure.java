package io.forebay.hadoop.events;

/** Ends the program with a message of one line. */
final class Failure extends Exception {
  private static final long serialVersionUID = 1;

  Failure(String message) {
    super(firstLine(message));
  }

  /** The messages of a NameNode go on with its stack. */
  static String firstLine(String text) {
    return text.split("\n", 2)[0].trim();
  }
}
