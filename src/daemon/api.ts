import { LendingChange } from '../cluster/lending/model/rules.ts';
import { Lending } from '../cluster/nodes/api.ts';
import { Count, Texts, Type, type Wire } from '../lib/schema.ts';
import { named, namedObject, refTo, verb, verbsOf } from '../platform/http/api/endpoint.ts';

export const Backup = named('Backup', Type.Object({ folder: Type.String(), files: Texts }));
export type BackupView = Wire<typeof Backup>;

export const Shutdown = namedObject('Shutdown', {
  tasks_left_running: Count,
  exclusive_tasks: Type.Optional(
    Type.Integer({
      minimum: 0,
      description: 'how many of them end with their lease if the node is not back before',
    }),
  ),
});
export type ShutdownView = Wire<typeof Shutdown>;

/** This machine is no node of its cluster any more. */
export const Leave = namedObject('Leave', {
  cluster: Type.String({ description: 'name of the cluster that it was in' }),
  is_removed: Type.Boolean({
    description: 'the cluster knows; otherwise it still has to be removed there',
  }),
  tasks_ended: Count,
});
export type LeaveView = Wire<typeof Leave>;

/** What only the person at the machine may do, with the node that answers. */
export const host = verbsOf('node', {
  shutdown: verb({
    at: 'POST /node/shutdown',
    does: 'End the daemon',
    more: 'Running tasks go on unless told otherwise.',
    needs: 'local',
    takes: { kill_tasks: Type.Optional(Type.Boolean({ description: 'default false' })) },
    gives: refTo(Shutdown),
    audit: ({ kill_tasks: isWhole = false }) => ({
      action: 'node.shutdown',
      subject: isWhole ? 'with its tasks' : 'daemon',
    }),
  }),
  leave: verb({
    at: 'POST /node/leave',
    does: 'Leave the cluster for good',
    more: 'The daemon ends.',
    needs: 'local',
    takes: {
      force: Type.Optional(
        Type.Boolean({ description: 'also when tasks run here, or no controller can be told' }),
      ),
    },
    gives: refTo(Leave),
  }),
  lending: verb({
    at: 'GET /node/lending',
    does: 'Show how this machine is lent',
    needs: 'local',
    gives: refTo(Lending),
  }),
  lend: verb({
    at: 'POST /node/lending',
    does: 'Change how this machine is lent',
    more: 'What is not named stays.',
    needs: 'local',
    takes: LendingChange.properties,
    gives: refTo(Lending),
    audit: (change) => ({
      action: 'node.lend',
      subject: 'this node',
      details: JSON.stringify(change),
    }),
  }),
});

/** The same, of a node that keeps the state of the cluster. */
export const state = verbsOf('node', {
  backup: verb({
    at: 'POST /backup',
    does: 'Write a copy of the state of the cluster into a folder',
    needs: 'local',
    takes: {
      folder: Type.String({
        maxLength: 4096,
        pattern: '^/[^\\u0000]*$',
        description: 'absolute path of a folder on the machine of the node',
      }),
    },
    gives: refTo(Backup),
    audit: ({ folder }) => ({ action: 'backup', subject: folder }),
  }),
});
