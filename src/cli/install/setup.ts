/** Handler for `muster setup`: shows a plan, applies it after one confirmation, and runs the self-test. */

import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { hasTaskUids, tooFewUids } from '../../cluster/install/model/uid-map.ts';
import { membershipPath } from '../../lib/data-directory.ts';
import { errorText, MusterError, toMusterError } from '../../lib/errors.ts';
import { needsLinux, portableSystem } from '../../lib/operating-system.ts';
import { printable } from '../../lib/printable.ts';
import { runProgram } from '../../lib/system/programs.ts';
import { ensureOwnerLogin } from '../accounts/login.ts';
import { type Cli, commandName } from '../cli.ts';
import { runDoctorCommand } from '../cluster/doctor.ts';
import { down, unsavedSettings } from '../daemon/up-down.ts';
import { whileNoting } from '../progress.ts';
import { requireConfirmation } from '../prompt.ts';
import { interruptedAdoption, preparedPath } from './adoption-record.ts';
import {
  appArmorChanges,
  type Change,
  firewallChanges,
  installOpenRc,
  packageChanges,
  packageRepairs,
  refuseNixos,
} from './setup-machine.ts';
import { programChanges, shadowWarning } from './setup-program.ts';
import { proxyChanges } from './setup-proxy.ts';
import {
  adoption,
  invokingUser,
  isNodeRunning,
  removeOriginal,
  resumedAdoption,
  type User,
} from './setup-user.ts';
import {
  installService,
  isServiceOutdated,
  type ProgramCommand,
  restartService,
  serviceRemovals,
  serviceState,
} from './system-service.ts';
import { createSystemctl, unitName } from './systemd.ts';

interface SetupOptions {
  readonly yes?: boolean;
  readonly dryRun?: boolean;
  readonly start?: boolean;
}

/** Returns 1 if the user declines, a change fails or the self-test finds a blocker. */
export async function setup(
  cli: Cli,
  _: readonly string[],
  { yes = false, dryRun = false, start: wantsStart = true }: SetupOptions,
): Promise<number> {
  const { assertDataFormat, readConfig, useStandardUmask } = await cli.daemonCode.config();
  assertRootOnLinux();
  useStandardUmask();
  const user = await invokingUser(cli);
  const isMember = existsSync(membershipPath(cli.home));
  const interrupted = isMember ? undefined : await interruptedAdoption(cli.home);
  const candidate = interrupted ? preparedPath(cli.home) : user?.nodeHome;
  const adopted = isMember ? undefined : candidate;
  for (const home of [cli.home, adopted]) if (home) await assertDataFormat(home);
  const config = await readConfig(adopted ?? cli.home, { configPath: null });
  // During a package installation, apt is locked and the user cannot confirm that workloads restart.
  const isInPackage = cli.env['DPKG_MAINTSCRIPT_PACKAGE'] !== undefined;
  const start = wantsStart && !(isInPackage && adopted);
  if (start !== wantsStart)
    await cli.note(`to adopt the node in ${adopted}, run: sudo muster setup`);
  if (start && existsSync('/etc/NIXOS')) return await refuseNixos(cli, config);
  const hasVirtualIp = config['gateway.virtual_ip'].text !== null;
  const { command, installs, links } = await programChanges(cli);
  const machine = [
    ...links,
    ...(isInPackage
      ? []
      : [...(await packageRepairs(cli)), ...(await packageChanges(cli, { hasVirtualIp }))]),
    ...(await appArmorChanges(cli)),
    ...(await firewallChanges(cli, config)),
  ];
  const node: Change[] = [];
  if (start) {
    await assertCanStart(cli, adopted ?? cli.home);
    if (interrupted) node.push(await resumedAdoption(cli, interrupted));
    else if (user && adopted) node.push(await adoption(cli, user, adopted));
    const proxy = await proxyChanges(cli);
    node.push(
      ...proxy,
      await startChange(cli, [...machine, ...proxy], {
        command,
        user,
        isNew: !isMember && !adopted,
      }),
    );
    if (user?.nodeHome && user.nodeHome !== adopted)
      await cli.note(`root already has a node, so the node in ${user.nodeHome} stays separate`);
  }
  const changes = [...installs, ...machine, ...node];
  const plan = changes.map(({ description }) => `  ${printable(description)}\n`);
  await cli.out.write(plan.length > 0 ? `Setup will:\n${plan.join('')}` : 'Nothing to change.\n');
  if (dryRun || plan.length === 0) return 0;
  if (!yes && !(await requireConfirmation(cli, 'the setup requires confirmation'))) return 1;

  const failures: string[] = [];
  for (const change of changes) {
    await cli.note(`→ ${printable(change.description)}`);
    await whileNoting(cli, '  still working', change.apply()).catch((error: unknown) => {
      // A node is still useful without a package or a firewall rule.
      if (!machine.includes(change)) throw error;
      failures.push(errorText(toMusterError(error)));
    });
  }
  const status = start ? await runDoctorCommand(cli, [], {}) : 0;
  if (start && existsSync(`${cli.home}/ca/ca.key`)) await cli.note(nextSteps(cli.home));
  await warnOfShadow(cli, user, command);
  if (failures.length === 0) return status;
  throw new MusterError('UNSATISFIABLE', 'the setup is incomplete', {
    details: failures.join('; '),
    suggestion: `fix the cause, and repeat: sudo ${commandName()} setup`,
  });
}

async function warnOfShadow(cli: Cli, user: User | undefined, [program]: ProgramCommand) {
  const warning = user && (await shadowWarning(user.directory, program));
  if (warning) await cli.note(printable(warning));
}

function nextSteps(home: string): string {
  return `
Open the console:        muster console
Add a machine:           muster nodes invite
Add a person:            muster users invite NAME
Save the backups' key:   muster recovery-key show
To let this machine's accounts sign in with their passwords (PAM), add these lines to ${home}/muster.toml, and run \`sudo muster system restart\`:
  [pam]
  enabled = "on"
  submitters = ["@users"]`;
}

/** Rejects before the first change if the node would not work, or would lose settings such as `--bind`. */
async function assertCanStart(cli: Cli, home: string): Promise<void> {
  if (!hasTaskUids(await readFile('/proc/self/uid_map', 'utf8').catch(() => undefined)))
    throw new MusterError('UNSATISFIABLE', tooFewUids.message, tooFewUids);
  // This rejects a unit that belongs to another program or data directory.
  await serviceRemovals(cli);
  const unsaved = (await serviceState(cli)) === 'active' ? [] : await unsavedSettings(home);
  if (unsaved.length === 0) return;
  throw new MusterError('CONFLICT', 'the running node has settings that the service would lose', {
    details: unsaved.join(', '),
    suggestion: `put them in ${home}/muster.toml, start the node without them, and try again`,
  });
}

interface Start {
  readonly command: ProgramCommand;
  readonly user: User | undefined;
  /** Whether the start creates a cluster. */
  readonly isNew: boolean;
}

async function startChange(
  cli: Cli,
  earlier: readonly Change[],
  { command, user, isNew }: Start,
): Promise<Change> {
  const hasSystemd = await createSystemctl('system').isRunning();
  const isActive = (await serviceState(cli)) === 'active';
  const hasOpenRc = !hasSystemd && existsSync('/run/openrc/softlevel');
  const how =
    hasSystemd || hasOpenRc
      ? `now and at every boot, as ${hasSystemd ? unitName : 'an OpenRC service'}`
      : 'now; without systemd, have your init system run `muster system up --detach` and `muster system down --stop-tasks`';
  return {
    description: `${isNew ? 'create a new cluster, and ' : ''}run the node ${how}`,
    async apply() {
      if (!isActive && (await isNodeRunning(cli.home))) await down(cli, [], {});
      const [program, ...args] = command;
      const env = { ...cli.env, SUDO_USER: user?.name };
      const up = () =>
        runProgram(program, [...args, 'system', 'up', '--detach', '--quiet'], {
          env,
          timeoutMs: null,
        });
      // A cluster that the service creates would name its first admin root.
      if (isNew && user && !isActive && (hasSystemd || hasOpenRc)) {
        await up();
        await down(cli, [], { killTasks: true });
      }
      if (hasOpenRc) await installOpenRc(cli, command);
      else await (hasSystemd ? installService(cli, [], { command }) : up());
      const hasChanged = earlier.some((change) => change.needsRestart?.());
      if (isActive && (hasChanged || (await isServiceOutdated()))) await restartService(cli);
      await removeOriginal(cli.home);
      if (user) await ensureOwnerLogin(cli);
    },
  };
}

function assertRootOnLinux(): void {
  if (portableSystem !== null) throw needsLinux('muster setup');
  if (process.getuid?.() !== 0)
    throw new MusterError('PERMISSION_DENIED', 'setting up this machine requires root', {
      suggestion: `run: sudo ${commandName()} setup`,
    });
}
