/** The runtime that runs a command, on the host's files or in an image, in a bubblewrap sandbox. */

import { join } from 'node:path';
import { isSandboxed } from '../../../domain/runtimes/isolation.ts';
import { succeeds } from '../../../lib/errors.ts';
import type { Attempt } from '../../exec-driver/attempt.ts';
import { sandboxProcesses } from '../../exec-driver/attempt-processes.ts';
import { enterAttempt } from '../../exec-driver/enter-attempt.ts';
import { driverDirectoryName } from '../../exec-driver/host/host.ts';
import {
  explain,
  noSupport,
  runProbe,
  type Support,
  stderrLengthMax,
} from '../../exec-driver/host/self-test.ts';
import { secretFiles } from '../../exec-driver/launch/secret-files.ts';
import { signalGracefully } from '../../exec-driver/signal-attempt.ts';
import { writableCopiesDirectory } from '../../images/model/image-paths.ts';
import { keepWorkdirFiles } from '../../images/workdir-files.ts';
import {
  type BindMount,
  fileMountPoints,
  prepareBindMounts,
  seedVolumes,
} from '../../mounts/bind-mounts.ts';
import { nfsOwnerId } from '../../mounts/model.ts';
import type { Launch } from '../../ports.ts';
import type { Runtime, RuntimeContext } from '../runtime.ts';
import { invokeSandbox, sandboxStartProblem } from './invocation.ts';
import { namespacesOf } from './login.ts';
import { prepareImage } from './prepare-image.ts';
import { bubblewrapSharing } from './sharing.ts';
import { bubblewrapTraits } from './traits.ts';

const listDevices =
  'while read -r name rest; do case $name in *:) echo "device $name" ;; esac; done </proc/net/dev';
/**
 * A script that prints what a sandbox must change: the seccomp mode, no_new_privs, the network
 * devices, the pid, and whether the host path $1 is visible.
 */
const sandboxProbe = `
while read -r name value; do
  case $name in Seccomp:|NoNewPrivs:) echo "$name$value" ;; esac
done </proc/self/status
${listDevices}
[ -e "$1" ] && echo "sees $1"
echo "pid $$"`;
const expectedSandboxOutput = 'NoNewPrivs:1\nSeccomp:2\ndevice lo:\npid 2\n';

export function bubblewrapRuntime(context: RuntimeContext): Runtime {
  const { host, clock } = context;
  const processes = (attempt: Attempt) => sandboxProcesses(host, attempt);
  let canShare = false;
  return {
    traits: bubblewrapTraits,
    secretFormat: 'bubblewrap',
    sharing: bubblewrapSharing(host, () => canShare),
    async test() {
      // With an older bwrap, /dev is writable, and an item could leave files there.
      const isTested = host.sandbox?.supportsTmpfsSize === true && isSandboxed(context.levelMax);
      canShare = isTested;
      const [support, works] = await Promise.all([
        testSandboxes(context),
        isTested && testSharing(context),
      ]);
      canShare = works;
      return support;
    },
    async prepare(place, launch) {
      const { volumes, runner, uid, name, secretsDirectory } = place;
      const mounter = { kind: 'sandbox', uid, groups: place.spareGroups, pid: runner.pid } as const;
      const image = await prepareImage(host, launch, name, uid, {
        volumes: await seedVolumes(volumes, launch, mounter),
        filePaths: fileMountPoints(volumes, launch),
      });
      const { binds, writable } = await prepareBindMounts(volumes, launch, mounter);
      // Programs such as Git require that the files appear to belong to their user.
      const ids = binds.some(({ kind }) => kind === 'remote') && {
        user: { uid: nfsOwnerId, gid: nfsOwnerId },
      };
      const invocation = await invokeSandbox(host, place, launch, { image, binds, ...ids });
      const { sandbox } = invocation;
      return {
        ...invocation,
        ...(sandbox &&
          maySetGid(launch, binds) && {
            sandbox: { ...sandbox, seccompFile: `${sandbox.seccompFile}-setgid` },
          }),
        secretsFile: secretsDirectory && join(secretsDirectory, secretFiles.variables),
        record: {
          ...(writable.length > 0 && { writable }),
          ...(host.sandbox &&
            namespacesOf(host.sandbox.login, launch) === 'on' && { hasNamespaces: true }),
          ...(image?.workdirCopy && { workdirCopy: image.workdirCopy }),
          ...(image && { stopSignal: image.stopSignal, imageCheck: image.imageCheck }),
        },
      };
    },
    processes,
    signal: (attempt, signal) => signalGracefully(host, clock, attempt, signal, processes),
    enter: (attempt, entry) => enterAttempt(host, attempt, entry, clock),
    async settle(files, { workdirCopy: path }) {
      // Without root, a task can make its files inaccessible, which must not hide its exit.
      if (path)
        await succeeds(
          keepWorkdirFiles(files, path, path, files.stat(writableCopiesDirectory)?.ctimeMs),
        );
    },
    startProblem: sandboxStartProblem,
  };
}

/**
 * Directories in a group's share inherit the setgid bit, so `cp -a` fails unless it can set that bit. A
 * filter cannot tell mounts apart, so every mount that the attempt writes to must allow it.
 */
function maySetGid({ mountOptions = {} }: Launch, binds: readonly BindMount[]): boolean {
  const written = binds.filter((it) => !it.isReadOnly).map((it) => mountOptions[it.target]?.remote);
  return written.length > 0 && written.every((remote) => remote?.allowsSetgid);
}

async function testSandboxes(context: RuntimeContext): Promise<Support> {
  const { host, levelMax, mapsPorts } = context;
  const ports = mapsPorts && host.sandbox?.hasEmptyNetworks ? (['ports'] as const) : [];
  const limited = { ...noSupport, features: { networkFeatures: ports } };
  if (!isSandboxed(levelMax) || !host.sandbox) return limited;
  const [problem, outboundProblem] = await Promise.all([
    testSandbox(context),
    testOutbound(context),
  ]);
  if (problem !== null)
    return { ...limited, limitations: [{ topic: 'sandbox', reason: problem }], hasFailed: true };
  if (outboundProblem !== null)
    return {
      ...limited,
      levels: ['sandbox'],
      limitations: [{ topic: 'network', reason: outboundProblem }],
    };
  return {
    levels: ['sandbox'],
    limitations: [],
    features: { networkFeatures: ['outbound', ...ports] },
  };
}

async function testSandbox(context: RuntimeContext): Promise<string | null> {
  const hostFile = join(context.host.attemptsDirectory, driverDirectoryName, 'runner.sh');
  const { exit, stdout, stderr } = await runProbe(context, 'sandbox', [
    'sh',
    '-c',
    sandboxProbe,
    'sh',
    hostFile,
  ]);
  if (exit.exitCode === 0 && stdout === expectedSandboxOutput) return null;
  if (exit.exitCode !== 0) return `bubblewrap does not work here: ${explain(exit, stderr)}`;
  return `isolation check failed: ${JSON.stringify(stdout + stderr.slice(0, stderrLengthMax))}`;
}

/** Tests that an item cannot inspect its item runner. The file in /dev/shm then ends the sandbox. */
async function testSharing(context: RuntimeContext): Promise<boolean> {
  const command = ['sh', '-c', ': >/dev/shm/probe; ! true </proc/1/environ'];
  const { exit } = await runProbe(context, 'sandbox', command, { series: 'self-test' });
  return exit.exitCode === 0 && exit.isSandboxShared === true;
}

async function testOutbound(context: RuntimeContext): Promise<string | null> {
  const { exit, stdout, stderr } = await runProbe(context, 'sandbox', ['sh', '-c', listDevices], {
    network: 'outbound',
  });
  if (exit.exitCode === 0 && stdout.includes('device tap0:')) return null;
  return `sandboxes cannot have their own network with outbound access: ${explain(exit, stderr)}`;
}
