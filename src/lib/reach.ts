/** Outbound-only nodes: members that accept no connections and depend only on their control link. */
import { MusterError } from './errors.ts';
import { canonicalAddress, isLoopback } from './ip-address.ts';

export const outboundCauses = ['setting', 'nat', 'unreachable'] as const;
/** Why a node is outbound-only. */
export type OutboundCause = (typeof outboundCauses)[number];

export const outboundCauseTexts: Readonly<Record<OutboundCause, string>> = {
  setting: 'its reach setting is or was "outbound"',
  nat: 'it joined from behind NAT or through a proxy',
  unreachable: 'the controller could not connect to it directly when it joined',
};

/** The next step for an operation that an outbound-only node cannot take part in. */
const directReachHint =
  'choose another node; if all nodes can connect to this one, set reach = "direct" on it and restart it';

/** The error for such an operation. `what` completes the sentence "… and cannot …". */
export function outboundOnlyError(name: string, what: string): MusterError {
  return new MusterError('CONFLICT', `node ${name} is outbound-only and cannot ${what}`, {
    details: 'other machines cannot open connections to an outbound-only node',
    suggestion: directReachHint,
  });
}

/**
 * Decides how to test whether a joining machine accepts connections. The controller dials only the
 * address that the request came from, or its own. An address that is merely claimed is never dialled.
 * @param claimed The addresses of the machine's interfaces.
 * @param own The address at which the controller takes part in gossip.
 */
export function dialBackPlan(
  claimed: readonly string[],
  source: string,
  own: string,
): 'direct' | 'nat' | { readonly host: string } {
  const addresses = claimed.map((text) => canonicalAddress(text) ?? '');
  // A link-local source is on the controller's own network segment.
  if (/^fe80:/i.test(source)) return 'direct';
  const seen = canonicalAddress(source);
  if (seen === undefined) return 'nat';
  if (!isLoopback(seen)) return addresses.includes(seen) ? { host: seen } : 'nat';
  // The request came from the controller's own machine, or through a tunnel that ends there.
  if (addresses.some(isLoopback) || isLoopback(own)) return 'direct';
  return addresses.includes(own) ? { host: own } : 'nat';
}
