/** Shares the home directory of a Unix account with the user who has proved to control that account. */
import { hash } from 'node:crypto';
import { lentMachineError } from '../../../domain/nodes/lending-change.ts';
import { hostPathOf, overlaps, type Shares } from '../../../domain/nodes/shares.ts';
import { userOfActor } from '../../../domain/roles.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import type { Call } from '../../../platform/controller.ts';
import type { Input } from '../../../platform/http/api/endpoint.ts';
import { shareNamed } from '../../services/grants/controller.ts';
import type { slurm } from '../api.ts';
import type { SlurmDeps } from './deps.ts';

const refusal = (details: string) =>
  new MusterError('CONFLICT', 'cannot share the home directory', {
    details,
    suggestion: 'have an admin review: muster shares list --all',
  });

/** A grant applies to a name on every node, so neither the user nor the node may choose it. */
const homeShareName = (user: string, nodeId: string, path: string) =>
  `home-${user}-${hash('sha256', `${nodeId}${path}`).slice(0, 12)}`;

/** Describes the home directories that are shared with a user, and whose shares end with that user. */
export function homesOf({ nodeDirectory }: SlurmDeps, user: string): string[] {
  return nodeDirectory.list().flatMap(({ id, name: node, lending }) =>
    Object.entries(lending?.rules.named_directories ?? {})
      .filter(([name, path]) => name === homeShareName(user, id, path))
      .map(([, path]) => `the share of the home directory ${path} on ${node}`),
  );
}

/**
 * Stops sharing the homes of removed users on a node. It never rejects, because it runs again whenever the
 * node registers. The grant identifies the user, whose name may have a new holder by then.
 */
export async function unshareOrphanedHomes(
  { context, nodeDirectory, links, grants }: SlurmDeps,
  nodeId: string,
): Promise<void> {
  const shares: Shares = nodeDirectory.live(nodeId)?.shares ?? {};
  for (const [name, path] of Object.entries(shares.named_directories ?? {})) {
    const [actor = ''] = shares.served_directories?.[path]?.users ?? [];
    if (name !== homeShareName(userOfActor(actor) ?? '', nodeId, path)) continue;
    const grant = grants.find(shareNamed(name), actor);
    if (grant === undefined || grants.hasGrantee(grant)) continue;
    const request = { change: { unshare: path }, actor: 'controller', source: context.node().name };
    await links.request(nodeId, 'lending_request', request).catch((error: unknown) =>
      context.log.warn('cannot stop sharing the home of a removed user until its node reconnects', {
        nodeId,
        path,
        problem: errorText(error),
      }),
    );
  }
}

export async function shareHome(
  { nodeDirectory, links, grants }: SlurmDeps,
  { node_id: nodeId, secret }: Input<(typeof slurm)['shareHome']>,
  { caller, commit }: Call,
) {
  const { actor } = caller.principal;
  const { id, isLent } = nodeDirectory.find(nodeId);
  if (isLent) throw lentMachineError();
  const user = userOfActor(actor);
  if (user === null) throw refusal('a home directory is shared with a user, not with an API key');
  // Every account can read the names of abstract sockets, so the name must not be the proof.
  const socket = `muster-home-${hash('sha256', secret)}`;
  const { path } = await links.request(id, 'home_request', { socket });
  const name = homeShareName(user, id, path);
  const resource = shareNamed(name);
  if (grants.hasWithdrawn(resource, actor, 'write'))
    throw refusal(`an admin has revoked your grant on ${name}`);
  let shares: Shares = nodeDirectory.live(id)?.shares ?? {};
  if (hostPathOf(shares, name) !== path) {
    // The restriction to one user would also apply to such a share, or replace its settings.
    const other = shares.directories?.find(
      (one) =>
        one === path ||
        (overlaps(one, path) && shares.served_directories?.[one]?.users?.join() !== actor),
    );
    if (other) throw refusal(`${path} overlaps the share ${other}`);
    const share = { path, name, write: true, serve: true, users: [actor] };
    const request = { change: { share }, actor, source: caller.source };
    shares = (await links.request(id, 'lending_request', request)).rules;
  }
  const offer = grants.offer(resource, actor, 'write', actor);
  await grants.save({ ...offer, accepted: 'write' }, () => false, commit);
  return { name, path, obstacle: shares.served_directories?.[path]?.obstacle?.reason ?? null };
}
