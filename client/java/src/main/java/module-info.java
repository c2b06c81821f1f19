/** The client of Coord. */
@SuppressWarnings("removal")  // from Java 22 on, jdk.crypto.ec is empty
module coord {
  // Login files have EC keys. It is only a service provider, which jlink would leave out.
  requires jdk.crypto.ec;

  exports coord;
}
