/**
 * Lets only the nodes of a multi-node job reach its ranks, which use the host network and do not authenticate
 * their peers. Each rank has an nftables table that drops the replies of its uids to any other address. The
 * node's own connections pass, and so do those that the rank opens.
 */

import { isIPv4, isIPv6 } from 'node:net';
import { errorText, MusterError } from '../../lib/errors.ts';
import { runProgram } from '../../lib/system/programs.ts';

/** The host ids of a container with its own users. */
const containerIdCount = 65_536;

export interface RankUsers {
  readonly uid: number;
  /** The host id of a container's root. */
  readonly rootId?: number | undefined;
}

const tableOf = (uid: number) => `inet muster_rank_${uid}`;
/** Deleting a missing table is an error, so it is created first. */
const removalOf = (uid: number) => [`add table ${tableOf(uid)}`, `delete table ${tableOf(uid)}`];

function renderRules({ uid, rootId }: RankUsers, addresses: readonly string[]): readonly string[] {
  const container = rootId === undefined ? [] : [`${rootId}-${rootId + containerIdCount - 1}`];
  const rule = (text: string) => `add rule ${tableOf(uid)} output ${text}`;
  const admitted = addresses.flatMap((address) => {
    if (isIPv4(address)) return `ip daddr ${address}`;
    return isIPv6(address) && !address.includes('%') ? `ip6 daddr ${address}` : [];
  });
  return [
    ...removalOf(uid),
    `add table ${tableOf(uid)}`,
    `add chain ${tableOf(uid)} output { type filter hook output priority 0; }`,
    ...['oif lo', ...admitted].map((match) => rule(`${match} accept`)),
    ...[uid, ...container].map((ids) => rule(`meta skuid ${ids} ct direction reply drop`)),
  ];
}

/** @throws UNSATISFIABLE if the rules cannot be loaded */
export async function closeRank(
  nft: string | undefined,
  users: RankUsers,
  addresses: readonly string[],
): Promise<void> {
  try {
    if (nft === undefined) throw new Error('nft is not installed');
    await runProgram(nft, [renderRules(users, addresses).join('; ')]);
  } catch (error) {
    throw new MusterError('UNSATISFIABLE', 'this node cannot keep other machines from the job', {
      details: errorText(error),
      suggestion: 'on the node, run sudo muster setup, or set worker.rank_firewall = "off"',
    });
  }
}

/** The refusal of a rank in Docker or Podman, where it has the ids of the host's own users. */
export function openRankError(): MusterError {
  return new MusterError('UNSATISFIABLE', 'any machine could reach a rank in Docker or Podman', {
    suggestion: 'remove --isolation container, or set worker.rank_firewall = "off" on the node',
  });
}

/** Removes the rules of `closeRank`, before another attempt gets the uid. Idempotent. */
export async function openRank(nft: string | undefined, uid: number): Promise<void> {
  if (nft !== undefined) await runProgram(nft, [removalOf(uid).join('; ')]);
}
