/** Runs the items of a job array in one bubblewrap sandbox per runner. See item-runner.sh. */

import { hash } from 'node:crypto';
import { join } from 'node:path';
import { attemptName } from '../../exec-driver/attempt.ts';
import { itemRunnerFiles } from '../../exec-driver/host/host.ts';
import type { ExecHost } from '../../exec-driver/host/host-types.ts';
import { renderItemScript, shellVariable } from '../../exec-driver/launch/launch-script.ts';
import { commandEnvironment } from '../../exec-driver/launch/prepare-directory.ts';
import { secretFiles } from '../../exec-driver/launch/secret-files.ts';
import { pipePathsOf } from '../../exec-driver/output/output-protocol.ts';
import { homeOf } from '../../exec-driver/runner/runner-homes.ts';
import { prepareBindMounts } from '../../mounts/bind-mounts.ts';
import { identityOf } from '../../mounts/check-mounts.ts';
import type { Launch } from '../../ports.ts';
import type { SandboxSharing } from '../runtime.ts';
import { invokeSandbox } from './invocation.ts';
import { sandboxVariables } from './login.ts';
import { sandboxUser } from './system-view.ts';

/** The item runner's files in the sandbox. item-runner.sh also has some of these paths. */
const inside = {
  shell: '/run/muster/sh',
  script: '/run/muster/item-runner.sh',
  item: '/run/muster/start',
  secrets: '/run/muster/secret-variables',
  stdout: '/run/muster/stdout',
  stderr: '/run/muster/stderr',
  messageQueues: '/run/muster/mqueue',
} as const;

/** The fields that shape the sandbox. */
const sandboxFields = [
  'shareRights',
  'series',
  'account',
  'isolationLevel',
  'network',
  'memoryBytes',
  'cpus',
  'pids',
  'devices',
  'secrets',
  'packageTree',
  'mounts',
  'mountOptions',
  'leased',
  'login',
  'hasProgram',
  'hidesLocalEtc',
  'peers',
  'cluster',
] as const;
/** The fields that can differ between the items in one sandbox. */
const itemFields = [
  'key',
  'directory',
  'command',
  'env',
  'trees',
  'watchedTree',
  'workdir',
  'fileSizeBytes',
  'diskBytes',
  'outputBytes',
  'leaseMs',
  'totalLimits',
  'bundle',
  'bundleWaitMs',
  'inputs',
  'onInputsPlaced',
] as const;
const supportedFields: ReadonlySet<string> = new Set<keyof Launch>([
  ...sandboxFields,
  ...itemFields,
]);

/**
 * Returns equal keys for launches that can use the same sandbox. A launch that uses any other field gets its
 * own, so a new field cannot be ignored by accident.
 */
async function sandboxKeyOf(launch: Launch): Promise<string | undefined> {
  if (launch.series === undefined) return undefined;
  const isUsed = (value: unknown) => (Array.isArray(value) ? value.length > 0 : Boolean(value));
  const needsOwn =
    Object.entries(launch).some(([field, value]) => isUsed(value) && !supportedFields.has(field)) ||
    // The item runner is a shell, which cannot pass these on unchanged.
    Object.keys({ ...launch.env, ...launch.secrets }).some((name) => shellVariable.test(name));
  if (needsOwn || hasOwnMounts(launch)) return undefined;
  // An item must never see a mounted file that has been replaced.
  const shape = [
    await Promise.all(Object.values(launch.mounts ?? {}).map(identityOf)),
    launch.trees !== undefined,
    ...sandboxFields.map((field) => launch[field]),
  ];
  return hash('sha256', JSON.stringify(shape));
}

function hasOwnMounts({ mounts = {}, mountOptions = {} }: Launch): boolean {
  return Object.keys(mounts).some((target) => {
    const { remote, project, writers } = mountOptions[target] ?? {};
    // An idle sandbox would keep a bindfs process, with its cache, beside that of the next writer.
    if (remote || project || writers === 'single') return true;
    // These directories are emptied after each item, or hold the item runner.
    return /^\/(work|tmp|var\/tmp|run)(\/|$)/.test(target);
  });
}

/** @param works Whether shared sandboxes work on this machine. */
export function bubblewrapSharing(host: ExecHost, works: () => boolean): SandboxSharing {
  return {
    keyOf: async (launch) => (works() ? await sandboxKeyOf(launch) : undefined),
    async prepareSandbox(place, launch, pipes) {
      const bind = (path: string, target: string, isReadOnly = true) => {
        return { source: join(host.attemptsDirectory, path), target, isReadOnly };
      };
      const [stdout, stderr] = pipePathsOf(pipes);
      const { uid, spareGroups: groups, runner } = place;
      const mounter = { kind: 'sandbox', uid, groups, pid: runner.pid } as const;
      const mounted = await prepareBindMounts(
        place.volumes,
        launch,
        mounter,
        attemptName(launch.key),
      );
      const binds = [
        bind(itemRunnerFiles.shell, inside.shell),
        bind(itemRunnerFiles.script, inside.script),
        bind(`${homeOf(place.runner.identity)}/item`, inside.item),
        bind(stdout, inside.stdout, false),
        bind(stderr, inside.stderr, false),
      ];
      if (place.secretsDirectory !== undefined) {
        const source = join(place.secretsDirectory, secretFiles.variables);
        binds.push({ source, target: inside.secrets, isReadOnly: true });
      }
      const command = [inside.shell, inside.script, launch.network === 'host' ? 'host' : 'private'];
      const contents = {
        binds: [...binds, ...mounted.binds],
        itemRunner: { messageQueuesPath: inside.messageQueues },
      };
      const invocation = await invokeSandbox(
        host,
        place,
        { ...launch, command, env: {} },
        contents,
      );
      return { ...invocation, record: { writable: mounted.writable } };
    },
    itemScript(launch, record) {
      const work = launch.workdir ?? '/work';
      const defaults = { user: sandboxUser, home: '/work', temporary: '/tmp', work };
      return renderItemScript({
        record,
        command: launch.command,
        env: {
          ...commandEnvironment(launch, defaults),
          ...(host.sandbox && sandboxVariables(host.sandbox.login, launch)),
        },
        outputs: [inside.stdout, inside.stderr],
        workdir: work,
        secretsFile: launch.secrets && inside.secrets,
        fileSizeBytes: launch.fileSizeBytes,
        taskset: host.programs.taskset,
      });
    },
  };
}
