/** Shares the home directory of a Unix account with the user who has proved to control that account. */
import { hash } from 'node:crypto';
import { lentMachineError } from '../../../domain/nodes/lending-change.ts';
import { hostPathOf, overlaps, type Shares } from '../../../domain/nodes/shares.ts';
import { userOfActor } from '../../../domain/roles.ts';
import { MusterError } from '../../../lib/errors.ts';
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
  // A grant applies to a name on every node, so neither the user nor the node may choose it.
  const name = `home-${user}-${hash('sha256', `${id}${path}`).slice(0, 12)}`;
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
