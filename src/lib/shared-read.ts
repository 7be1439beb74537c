/** Lets concurrent callers share an expensive read, without giving any of them outdated data. */

/**
 * Wraps `read` so that at most one read runs at a time. Each caller gets the result of a read that
 * began after its call, so all callers that arrive during one read share the next.
 */
export function sharedRead<Result>(read: () => Promise<Result>): () => Promise<Result> {
  let previous: Promise<unknown> = Promise.resolve();
  let next: Promise<Result> | null = null;
  return () => {
    if (next) return next;
    next = previous.then(() => {
      next = null;
      return read();
    });
    previous = next.then(ignore, ignore);
    return next;
  };
}

function ignore(): void {}
