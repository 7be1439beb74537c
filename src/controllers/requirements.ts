/** Checks that a machine can be one of several controllers. */
import { MusterError } from '../lib/errors.ts';
import type { Clock } from '../lib/ports/clock.ts';
import { version } from '../lib/version.ts';
import { checkSocketPaths } from './etcd-member.ts';
import { checkDisk, etcdVersion } from './etcd-program.ts';
import type { ControllerRequirements } from './model/link-messages.ts';

interface Machine {
  readonly home: string;
  readonly nodeId: string;
  readonly clock: Clock;
}

/** Checks this machine, and returns what other controllers must match. */
export async function checkMachine(
  { home, nodeId, clock }: Machine,
  usesPostgres: boolean,
): Promise<ControllerRequirements> {
  if (usesPostgres) return { version, etcd_version: null };
  checkSocketPaths(home, nodeId);
  const requirements = { version, etcd_version: await etcdVersion() };
  await checkDisk(home, clock);
  return requirements;
}

/** Rejects with UNSATISFIABLE unless this machine matches the leader. */
export async function checkMatchesLeader(
  machine: Machine,
  usesPostgres: boolean,
  leader: ControllerRequirements,
): Promise<void> {
  if (leader.version !== version) {
    throw new MusterError('UNSATISFIABLE', 'it runs another version of Muster', {
      details: `the node runs ${version}, and the leader runs ${leader.version}`,
      suggestion: 'upgrade the older one: muster upgrade',
    });
  }
  if (usesPostgres !== (leader.etcd_version === null)) {
    throw new MusterError('UNSATISFIABLE', 'its `store` setting differs from the leader’s', {
      details: `the leader uses ${usesPostgres ? 'SQLite' : 'PostgreSQL'}`,
      suggestion: 'set `store` (MUSTER_STORE) as on the leader, and restart the node',
    });
  }
  const own = await checkMachine(machine, usesPostgres);
  if (own.etcd_version === leader.etcd_version) return;
  throw new MusterError('UNSATISFIABLE', 'it has another version of etcd', {
    details: `the node has ${own.etcd_version}, and the leader has ${leader.etcd_version}`,
    suggestion: 'install the same minor version of etcd on all controllers',
  });
}
