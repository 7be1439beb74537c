/** Confines a bug in a data handler to the connection that triggered it. */

/**
 * Returns a handler that destroys the connection if `handler` throws, because the connection's state is then
 * unknown. The exception is rethrown, so that the process logs it.
 */
export function closeOnError(
  connection: { destroy(): unknown },
  handler: (bytes: Buffer) => void,
): (bytes: Buffer) => void {
  return (bytes) => {
    try {
      handler(bytes);
    } catch (error) {
      connection.destroy();
      throw error;
    }
  };
}
