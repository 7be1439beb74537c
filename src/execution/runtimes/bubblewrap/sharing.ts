/** Runs the items of a job array in one bubblewrap sandbox per runner. See item-runner.sh. */

import { hash } from 'node:crypto';
import { join } from 'node:path';
import { itemRunnerFiles } from '../../exec-driver/host/host.ts';
import type { ExecHost } from '../../exec-driver/host/host-types.ts';
import { renderItemScript, shellVariable } from '../../exec-driver/launch/launch-script.ts';
import { commandEnvironment } from '../../exec-driver/launch/prepare-directory.ts';
import { secretFiles } from '../../exec-driver/launch/secret-files.ts';
import { pipePathsOf } from '../../exec-driver/output/output-protocol.ts';
import { homeOf } from '../../exec-driver/runner/runner-homes.ts';
import type { Launch } from '../../ports.ts';
import type { SandboxSharing } from '../runtime.ts';
import { invokeSandbox } from './invocation.ts';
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
] as const;
/** The fields that can differ between the items in one sandbox. */
const itemFields = [
  'key',
  'directory',
  'command',
  'env',
  'trees',
  'workdir',
  'fileSizeBytes',
  'diskBytes',
  'outputBytes',
  'leaseMs',
  'totalLimits',
] as const;
const supportedFields: ReadonlySet<string> = new Set<keyof Launch>([
  ...sandboxFields,
  ...itemFields,
]);

/**
 * Returns equal keys for launches that can use the same sandbox. A launch that uses any other field gets its
 * own, so a new field cannot be ignored by accident.
 */
function sandboxKeyOf(launch: Launch): string | undefined {
  const isUsed = (value: unknown) => (Array.isArray(value) ? value.length > 0 : Boolean(value));
  const needsOwn =
    Object.entries(launch).some(([field, value]) => isUsed(value) && !supportedFields.has(field)) ||
    // The item runner is a shell, which cannot pass these on unchanged.
    Object.keys({ ...launch.env, ...launch.secrets }).some((name) => shellVariable.test(name));
  if (launch.series === undefined || needsOwn) return undefined;
  const shape = [launch.trees !== undefined, ...sandboxFields.map((field) => launch[field])];
  return hash('sha256', JSON.stringify(shape));
}

/** @param works Whether shared sandboxes work on this machine. */
export function bubblewrapSharing(host: ExecHost, works: () => boolean): SandboxSharing {
  return {
    keyOf: (launch) => (works() ? sandboxKeyOf(launch) : undefined),
    async prepareSandbox(place, launch, pipes) {
      const bind = (path: string, target: string, isReadOnly = true) => {
        return { source: join(host.attemptsDirectory, path), target, isReadOnly };
      };
      const [stdout, stderr] = pipePathsOf(pipes);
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
      const contents = { binds, itemRunner: { messageQueuesPath: inside.messageQueues } };
      return await invokeSandbox(host, place, { ...launch, command, env: {} }, contents);
    },
    itemScript(launch, record) {
      const work = launch.workdir ?? '/work';
      const defaults = { user: sandboxUser, home: '/work', temporary: '/tmp', work };
      return renderItemScript({
        record,
        command: launch.command,
        env: commandEnvironment(launch, defaults),
        outputs: [inside.stdout, inside.stderr],
        workdir: work,
        secretsFile: launch.secrets && inside.secrets,
        fileSizeBytes: launch.fileSizeBytes,
        taskset: host.programs.taskset,
      });
    },
  };
}
