import { LendingChange } from '../cluster/lending/model/rules.ts';
import { Lending } from '../cluster/nodes/api.ts';
import { Count, Texts, Type, type Wire } from '../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  named,
  namedObject,
  refTo,
} from '../platform/http/api/endpoint.ts';

export const Backup = named('Backup', Type.Object({ directory: Type.String(), files: Texts }));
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
export const host = defineEndpoints('node', {
  shutdown: endpoint({
    route: 'POST /node/shutdown',
    summary: 'End the daemon',
    description: 'Running tasks go on unless told otherwise.',
    role: 'local',
    input: { kill_tasks: Type.Optional(Type.Boolean({ description: 'default false' })) },
    output: refTo(Shutdown),
    audit: ({ kill_tasks: isWhole = false }) => ({
      action: 'node.shutdown',
      subject: isWhole ? 'with its tasks' : 'daemon',
    }),
  }),
  leave: endpoint({
    route: 'POST /node/leave',
    summary: 'Leave the cluster for good',
    description: 'The daemon ends.',
    role: 'local',
    input: {
      force: Type.Optional(
        Type.Boolean({ description: 'also when tasks run here, or no controller can be told' }),
      ),
    },
    output: refTo(Leave),
  }),
  lending: endpoint({
    route: 'GET /node/lending',
    summary: 'Show how this machine is lent',
    role: 'local',
    output: refTo(Lending),
  }),
  lend: endpoint({
    route: 'POST /node/lending',
    summary: 'Change how this machine is lent',
    description: 'What is not named stays.',
    role: 'local',
    input: LendingChange.properties,
    output: refTo(Lending),
    audit: (change) => ({
      action: 'node.lend',
      subject: 'this node',
      details: JSON.stringify(change),
    }),
  }),
});

/** The same, of a node that keeps the state of the cluster. */
export const state = defineEndpoints('node', {
  backup: endpoint({
    route: 'POST /backup',
    summary: 'Write a copy of the state of the cluster into a folder',
    role: 'local',
    input: {
      directory: Type.String({
        maxLength: 4096,
        pattern: '^/[^\\u0000]*$',
        description: 'absolute path of a folder on the machine of the node',
      }),
    },
    output: refTo(Backup),
    audit: ({ directory }) => ({ action: 'backup', subject: directory }),
  }),
});
