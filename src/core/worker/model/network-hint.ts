/** Guesses from a failed task's stderr whether it needed the network. */

const offlineMessage =
  /could ?n[o']t resolve (host|proxy)|failure in name resolution|name or service not known|network is unreachable|temporary failure resolving|\b(EAI_AGAIN|ENOTFOUND)\b|no such host\b|failed to lookup address|\bdns error/i;

export const offlineHint =
  'hint: the task had no network access; if it needs that, add --network, or --link NAME for a service';

/** Returns a hint for a task that ran without network access, or undefined if its errors are unrelated. */
export function networkHint(stderr: string): string | undefined {
  return offlineMessage.test(stderr) ? offlineHint : undefined;
}
