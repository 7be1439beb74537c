/** The log entry from which `muster join --ephemeral` learns why its daemon has ended. */

export const endingMessage = 'the ephemeral worker is ending';

/** Returns null if the log has no such entry. */
export function endingOf(log: string): { reason: string; isConnected: boolean } | null {
  const line = log.split('\n').findLast((each) => each.includes(`"${endingMessage}"`));
  const [, reason] = /"reason":"([^"]*)"/.exec(line ?? '') ?? [];
  if (line === undefined || reason === undefined) return null;
  return { reason, isConnected: line.includes('"isConnected":true') };
}
