/** The runtime that runs a command as a host process, with or without resource limits and Landlock. */

import { basename, join } from 'node:path';
import { isAtLeast } from '../../../domain/runtimes/isolation.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { programArguments } from '../../../lib/subprocess.ts';
import type { Attempt } from '../../exec-driver/attempt.ts';
import { hostProcesses } from '../../exec-driver/attempt-processes.ts';
import { enterAttempt } from '../../exec-driver/enter-attempt.ts';
import type { ExecHost } from '../../exec-driver/host/host-types.ts';
import { explain, noSupport, runProbe, type Support } from '../../exec-driver/host/self-test.ts';
import { shellVariable } from '../../exec-driver/launch/launch-script.ts';
import { commandEnvironment } from '../../exec-driver/launch/prepare-directory.ts';
import { secretFiles } from '../../exec-driver/launch/secret-files.ts';
import { execError } from '../../exec-driver/launch/start-errors.ts';
import { terminalPlaceholder } from '../../exec-driver/launch/terminal-placeholder.ts';
import { signalGracefully } from '../../exec-driver/signal-attempt.ts';
import type { Launch } from '../../ports.ts';
import { currentUnixAccount } from '../../unix-accounts.ts';
import { sandboxUser } from '../bubblewrap/system-view.ts';
import type { Invocation, Place, Runtime, RuntimeContext } from '../runtime.ts';
import {
  confinementCommand,
  confinementFiles,
  confinementRules,
  usablePath,
} from './confinement.ts';
import {
  packageDirectoryOf,
  removeUnfinishedTree,
  unfinishedTreeOf,
  withPackageDirectory,
} from './package-directory.ts';
import { createShortLink, removeShortLink } from './temporary-link.ts';
import { hostProcessTraits } from './traits.ts';

/**
 * The probe's memory limit: several times what a shell needs, but low because a single-board
 * computer fills memory slowly.
 */
const probeMemoryBytes = 4 << 20;

/**
 * A script that fills twice the memory limit, and exits with 0 if nothing enforces the limit. dd
 * reads small blocks and copies them into one large buffer, because older kernels do not OOM-kill a
 * process for memory that a system call fills. Without dd, the script grows a shell variable, which
 * is ten times slower.
 */
const memoryEater = `
whole=${2 * probeMemoryBytes}
command -v dd && exec dd if=/dev/zero of=/dev/null ibs=4096 obs=$whole count=$((whole / 4096))
x=0123456789abcdef; while [ \${#x} -lt $whole ]; do x=$x$x; done`;

export function hostProcessRuntime(context: RuntimeContext): Runtime {
  const { host, clock } = context;
  const processes = (attempt: Attempt) => hostProcesses(host, attempt);
  return {
    traits: hostProcessTraits,
    secretFormat: 'shell',
    test: () => testCommands(context),
    testConfinement: () => testConfinement(context),
    prepare: async (place, launch) =>
      launch.confinement ? await invokeConfined(host, place, launch) : invoke(host, place, launch),
    async settle(_files, { unfinishedTree, shortLink }) {
      removeShortLink(shortLink);
      if (unfinishedTree) await removeUnfinishedTree(host.attemptsDirectory, unfinishedTree);
      return undefined;
    },
    processes,
    signal: (attempt, signal) => signalGracefully(host, clock, attempt, signal, processes),
    enter: (attempt, entry) => enterAttempt(host, attempt, entry, clock),
    startProblem: execError,
  };
}

function invoke(
  host: ExecHost,
  { visibleDirectory, secretsDirectory }: Place,
  launch: Launch,
): Invocation {
  const work = join(visibleDirectory, 'work');
  const user = host.uids ? sandboxUser : currentUnixAccount().username;
  const wrappers = wrappersOf(host, launch);
  const [innermost] = wrappers.at(-1) ?? [];
  const shortLink = createShortLink(visibleDirectory);
  return {
    command: launch.terminal ? terminalPlaceholder(launch.command) : launch.command,
    env: {
      ...commandEnvironment(launch, {
        user,
        home: work,
        work,
        temporary: join(shortLink ?? visibleDirectory, 'tmp'),
      }),
      ...(launch.hasProgram && {
        MUSTER_EXECUTABLE: shellWords([process.execPath, ...programArguments(import.meta.url)]),
      }),
    },
    wrapper: wrappers.flat(),
    secretsFile: secretsDirectory && join(secretsDirectory, secretFiles.variables),
    record: { ...(innermost && { wrapper: basename(innermost) }), ...(shortLink && { shortLink }) },
    abandon: () => removeShortLink(shortLink),
  };
}

async function invokeConfined(host: ExecHost, place: Place, given: Launch): Promise<Invocation> {
  const { visibleDirectory: directory, secretsDirectory } = place;
  // With root, the attempt's uid cannot reach the cached trees.
  const packageDirectory = host.uids
    ? undefined
    : packageDirectoryOf(host.attemptsDirectory, given);
  const launch = packageDirectory ? await withPackageDirectory(given, packageDirectory) : given;
  const rules = confinementRules(host, { directory, secretsDirectory, packageDirectory }, launch);
  const { env, record, ...invocation } = invoke(host, place, launch);
  const unfinishedTree = packageDirectory && unfinishedTreeOf(launch);
  return {
    ...invocation,
    env: {
      // Java ignores TMPDIR, and /tmp is not writable.
      JAVA_TOOL_OPTIONS: `-Djava.io.tmpdir=${env['TMPDIR']}`,
      ...env,
      PATH: usablePath(env['PATH'] ?? '', rules),
    },
    confinement: [
      ...leaseWrapper(host, launch),
      ...confinementCommand(directory),
      host.programs.sh ?? '/bin/sh',
      join(directory, confinementFiles.script),
    ],
    files: { [confinementFiles.rules]: JSON.stringify(rules) },
    record: { ...record, isConfined: true, ...(unfinishedTree && { unfinishedTree }) },
  };
}

/** The probe must be able to write its own directory, and unable to read a file that its user may read. */
async function testConfinement(context: RuntimeContext): Promise<Support> {
  const script = `: >own && ! (: <../${confinementFiles.rules}) 2>/dev/null && echo confined
    read -r parent </proc/$PPID/cmdline; case $parent in *__confine*) echo supervised; esac`;
  const options = { confinement: 'online' } as const;
  const { exit, stdout, stderr } = await runProbe(context, 'limits', ['sh', '-c', script], options);
  if (stdout.startsWith('confined\n')) {
    const reason =
      'this machine denies seccomp notifications or pidfd_getfd, so programs whose processes connect to each other can fail, such as Python’s multiprocessing and PyTorch’s data loaders';
    const limitations = stdout.includes('supervised')
      ? []
      : [{ topic: 'landlock', reason } as const];
    return { ...noSupport, features: { canConfine: true }, limitations };
  }
  const reason = exit.reason?.replace(/.*landlock: /, '') ?? explain(exit, stderr);
  return { ...noSupport, limitations: [{ topic: 'landlock', reason }] };
}

async function testCommands(context: RuntimeContext): Promise<Support> {
  const [{ exit, stdout, stderr }, limited] = await Promise.all([
    runProbe(context, 'none', ['sh', '-c', 'echo muster; exit 7']),
    isAtLeast(context.levelMax, 'limits') ? testLimits(context) : noSupport,
  ]);
  if (exit.exitCode === 7 && stdout === 'muster\n')
    return { ...limited, levels: ['none', ...limited.levels] };
  const reason = `commands do not run: ${explain(exit, stderr)}`;
  return { levels: [], limitations: [{ reason }], hasFailed: true };
}

async function testLimits(context: RuntimeContext): Promise<Support> {
  const { host } = context;
  const options = { memoryBytes: probeMemoryBytes };
  const { exit, stderr } = await runProbe(context, 'limits', ['sh', '-c', memoryEater], options);
  // Without a cgroup, the rlimit makes allocation fail, so the probe exits with an error or
  // crashes.
  const isEnforced = exit.exitCode !== 0 && exit.reason === undefined && !exit.interrupted;
  const lacks = (name: string) => host.cgroups?.controllers?.includes(name) === false;
  const wasKilled = exit.usage.oom_kills !== undefined && !exit.interrupted;
  if (host.cgroups && (lacks('memory') ? isEnforced : wasKilled)) {
    const limitations = Object.entries({
      memory: 'memory is limited per process only',
      cpu: 'CPU is not limited',
    })
      .filter(([name]) => lacks(name))
      .map(
        ([name, result]) =>
          ({
            topic: 'limits',
            reason: `the ${name} controller is disabled, so ${result}`,
          }) as const,
      );
    return { levels: ['limits'], limitations, features: { limits: host.cgroups.kind } };
  }
  const cause = host.cgroups
    ? `cgroups do not work (${explain(exit, stderr)})`
    : host.uids
      ? 'no cgroup controllers are available'
      : 'this daemon is not permitted to create cgroups';
  const effect = isEnforced
    ? 'memory is limited per process only, and CPU is not limited'
    : 'limits are not enforced';
  return {
    levels: isEnforced ? ['limits'] : [],
    limitations: [{ topic: 'limits', reason: `${cause}; ${effect}` }],
  };
}

/**
 * Returns the chain of wrappers that execute an unsandboxed command:
 * - `setsid`, to create a session, unless the runner kills all processes of the uid anyway.
 * - `setpriv --pdeathsig`, so that the kernel kills a leased attempt if its runner dies.
 * - `env`, for variables that the shell would not set as requested.
 */
function wrappersOf({ uids, programs }: ExecHost, launch: Launch): string[][] {
  const { setsid, env = 'env' } = programs;
  const special = Object.entries(launch.env).filter(([name]) => shellVariable.test(name));
  const wrappers: string[][] = [];
  if (!uids && setsid) wrappers.push([setsid, '--']);
  wrappers.push(leaseWrapper({ programs }, launch));
  if (special.length > 0) wrappers.push([env, ...special.map((entry) => entry.join('='))]);
  return wrappers.filter((words) => words.length > 0);
}

function leaseWrapper({ programs: { setpriv } }: Pick<ExecHost, 'programs'>, { leased }: Launch) {
  return leased && setpriv ? [setpriv, '--pdeathsig', 'KILL', '--'] : [];
}
