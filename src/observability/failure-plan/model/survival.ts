/** Decides whether an application would survive the loss of its machine, and what would make it so. */
import {
  type ReplicationState,
  roundedDuration,
} from '../../../apps/volumes/model/replication-text.ts';

export const survivalAnswers = ['yes', 'manual', 'no'] as const;

export interface Survival {
  readonly survives: (typeof survivalAnswers)[number];
  readonly reason: string;
  readonly command: string | null;
}

export interface SurvivalFacts {
  readonly name: string;
  readonly hasOtherWorker: boolean;
  /** The node with the data is offline or was removed. */
  readonly isSourceLost?: boolean;
  /** Whether a controller would be left after the loss of the application's machine, and of any machine. */
  readonly keepsController: boolean;
  readonly hasRedundantControllers: boolean;
  /** The nodes that could become the missing controllers. */
  readonly spareNodes: readonly string[];
  /** Why the application could not run elsewhere, even with its data. */
  readonly obstacle: string | null;
  /** Null if the application has no data on its node. `standby` is a node that could take over. */
  readonly data: { readonly node: string; readonly standby: string } | null;
  /** One of the nodes in `data` that has no cgroup freezer, which automatic failover needs on both. */
  readonly nodeWithoutFreezer?: string | undefined;
  /** The newest backup that is not on the node with the data. */
  readonly backup?: { readonly to: string; readonly ageMs: number } | undefined;
  readonly replication?:
    | {
        readonly state: ReplicationState;
        /** Null if the node of the copy was removed. */
        readonly to?: string | null;
        readonly failover: string;
        readonly every_ms: number;
        readonly error?: string | null;
      }
    | undefined;
}

/** Reports the first thing that is missing. */
export function survivalOf(facts: SurvivalFacts): Survival {
  const { name, obstacle, data, backup, replication, spareNodes, hasRedundantControllers } = facts;
  const no = (reason: string, command: string | null): Survival => ({
    survives: 'no',
    reason: backup
      ? `${reason}; its backup to ${backup.to} is ${roundedDuration(backup.ageMs)} old, and can be restored`
      : reason,
    command,
  });
  const addControllers =
    spareNodes.length > 0
      ? `muster controllers add ${spareNodes.join(' ')}`
      : 'muster nodes invite';
  const canFailOver = hasRedundantControllers && facts.nodeWithoutFreezer === undefined;
  const replicate = `muster volumes replicate ${name}`;
  if (replication?.state === 'held') return no(replication.error ?? 'its copy is held', null);
  if (replication?.to === null) return no('the node of its copy was removed', `${replicate} --off`);
  if (replication?.state === 'unreachable') return no('the node of its copy is not online', null);
  if (facts.isSourceLost)
    return no(
      'the node with its data is not online',
      replication && replication.state !== 'pending' ? `muster volumes promote ${name}` : null,
    );
  if (!facts.hasOtherWorker) return no('the cluster has no other worker', 'muster nodes invite');
  if (obstacle !== null) return no(obstacle, null);
  if (data && !replication)
    return no(
      backup ? `it would stop with ${data.node}` : `its data is only on ${data.node}`,
      `${replicate} --to ${data.standby}${canFailOver ? ' --failover auto' : ''}`,
    );
  if (replication && replication.state !== 'ok')
    return no(
      `its copy ${replication.state === 'failed' ? 'has' : 'is'} ${replication.state}`,
      replicate,
    );
  if (!facts.keepsController) return no('no controller would be left to move it', addControllers);
  if (!data || !replication)
    return { survives: 'yes', reason: 'it can run on another node', command: null };
  const loss = `on ${data.standby}, and loses about ${roundedDuration(replication.every_ms)} of writes`;
  if (replication.failover === 'auto')
    return { survives: 'yes', reason: `it starts ${loss}`, command: null };
  const reason = `muster volumes promote starts it ${loss}`;
  if (facts.nodeWithoutFreezer !== undefined)
    return {
      survives: 'manual',
      reason: `${reason}; automatic failover needs cgroups on ${facts.nodeWithoutFreezer}`,
      command: null,
    };
  return {
    survives: 'manual',
    reason,
    command: hasRedundantControllers ? `${replicate} --failover auto` : addControllers,
  };
}
