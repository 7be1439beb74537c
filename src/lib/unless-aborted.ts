/** Stops waiting for work that cannot itself be cancelled. */

/** Stops waiting for work that cannot be aborted, such as a call to a network file system that hangs. */
export async function unlessAborted<Result>(
  work: Result,
  signal: AbortSignal,
): Promise<Awaited<Result>> {
  const aborted = Promise.withResolvers<never>();
  const abort = () => aborted.reject(signal.reason);
  if (signal.aborted) abort();
  signal.addEventListener('abort', abort);
  try {
    return await Promise.race([work, aborted.promise]);
  } finally {
    signal.removeEventListener('abort', abort);
  }
}
