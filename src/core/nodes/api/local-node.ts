/**
 * API schemas and endpoints for controlling the local daemon: shutdown, restart, leave, lending and backup.
 */
import { LendingChange } from '../../../domain/nodes/lending-change.ts';
import { Count, Texts, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  named,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { lossFields, Removal } from '../../../platform/removals/api.ts';
import { Lending, shareField } from './nodes.ts';

export const Backup = named(
  'ManualBackup',
  Type.Object({ directory: Type.String(), files: Texts, warnings: Type.Optional(Texts) }),
);
export type BackupView = Wire<typeof Backup>;

export const Shutdown = namedObject('Shutdown', {
  tasks_left_running: Count,
  exclusive_tasks: Type.Optional(
    Type.Integer({
      minimum: 0,
      description: 'number of those tasks that stop if their lease expires before the node returns',
    }),
  ),
});
export type ShutdownView = Wire<typeof Shutdown>;

/** The result of leaving the cluster. */
export const Leave = namedObject('Leave', {
  cluster: Type.String({ description: 'name of the cluster that the node left' }),
  is_removed: Type.Boolean({
    description: 'whether the controller removed the node; if false, remove it manually',
  }),
  tasks_ended: Count,
});
export type LeaveView = Wire<typeof Leave>;

/** Endpoints that act on the responding node and are available only on its local socket. */
export const host = defineEndpoints('node', {
  shutdown: endpoint({
    route: 'POST /node/shutdown',
    summary: 'Stop the daemon',
    description: 'Tasks keep running unless `stop_tasks` or `kill_tasks` is set.',
    role: 'local',
    input: {
      stop_tasks: Type.Optional(
        Type.Boolean({
          description:
            'after responding, stop tasks and replicas in dependency order, with their grace periods; default: false',
        }),
      ),
      kill_tasks: Type.Optional(
        Type.Boolean({ description: 'also kill running tasks; default: false' }),
      ),
    },
    output: refTo(Shutdown),
    audit: ({ kill_tasks: killTasks = false, stop_tasks: stopTasks = false }) => ({
      action: 'node.shutdown',
      subject: killTasks || stopTasks ? 'with its tasks' : 'daemon',
    }),
  }),
  restart: endpoint({
    route: 'POST /node/restart',
    summary: 'Restart the daemon',
    description:
      'The daemon keeps its process id, flags and environment, and reads `muster.toml` again. Tasks keep running.',
    role: 'local',
    output: refTo(Shutdown),
    audit: () => ({ action: 'node.restart', subject: 'daemon' }),
  }),
  ready: endpoint({
    route: 'GET /node/ready',
    summary: 'Wait until the daemon has started',
    description: 'The local socket accepts requests before all parts of the node have started.',
    role: 'local',
    output: Type.Null(),
  }),
  previewRemoval: endpoint({
    route: 'GET /node/removal',
    summary: 'Show what leaving, or removing a share, would lose and stop',
    role: 'local',
    input: { ...shareField },
    output: refTo(Removal),
  }),
  leave: endpoint({
    route: 'POST /node/leave',
    summary: 'Leave the cluster permanently',
    description: 'The daemon exits afterwards. A lent machine needs no `accept_loss`.',
    role: 'local',
    input: {
      force: Type.Optional(
        Type.Boolean({
          description: 'leave even if tasks are running or no controller is reachable',
        }),
      ),
      ...lossFields,
    },
    output: refTo(Leave),
  }),
  lending: endpoint({
    route: 'GET /node/lending',
    summary: 'Show the lending state of this node',
    role: 'local',
    output: refTo(Lending),
  }),
  lend: endpoint({
    route: 'POST /node/lending',
    summary: 'Change the lending rules of this node',
    description:
      'Omitted fields keep their values. On a lent node that was started as root, use `muster lend` and `muster shares`, because the daemon cannot write the rules.',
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

/** Local-socket endpoints that succeed only on the leader. */
export const state = defineEndpoints('node', {
  backup: endpoint({
    route: 'POST /node/backup',
    summary: 'Back up the cluster state to a directory',
    role: 'local',
    input: {
      directory: Type.String({
        maxLength: 4096,
        pattern: '^/[^\\u0000]*$',
        description: 'absolute path of a directory on the node, which the daemon’s user can create',
      }),
    },
    output: refTo(Backup),
    audit: ({ directory }) => ({ action: 'backup', subject: directory }),
  }),
});
