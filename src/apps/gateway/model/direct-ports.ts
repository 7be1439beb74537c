/**
 * Direct ports, on which gateways serve one service each to clients that cannot resolve its name.
 *
 * They use plain HTTP, because HTTPS at a node's address would let a service set the console's cookies. For
 * the same reason, a service that requires sign-in has none. The range is below Linux's ephemeral ports.
 */
const firstPort = 28_000;
const portCount = 2000;

/** Selects a free port. It depends on the name, so that a bookmark rarely leads to a later service. */
export function freeDirectPort(name: string, taken: ReadonlySet<number | undefined>): number {
  let offset = 0;
  for (const letter of name) offset = (offset * 31 + letter.charCodeAt(0)) % portCount;
  // There are more ports than `servicesMax` and `publishedPortsMax` together.
  while (taken.has(firstPort + offset)) offset = (offset + 1) % portCount;
  return firstPort + offset;
}

/** Whether a Host header names this machine. Accepting other names would allow DNS rebinding. */
export function isDirectHost(host: string, isOwnName: (name: string) => boolean): boolean {
  const name = host.replace(/:\d{1,5}$/, '');
  return /^(?:\d+(?:\.\d+){3}|\[[\da-f:.]+\]|localhost)$/i.test(name) || isOwnName(name);
}
