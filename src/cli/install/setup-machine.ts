/** Plans the changes of `muster setup` to the operating system: packages, AppArmor and the firewall. */
import { existsSync, readdirSync, readFileSync, realpathSync } from 'node:fs';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import {
  type ApprovedNetwork,
  type FirewallConsent,
  localNetwork,
  rulesFor,
  withdrawConsent,
} from '../../cluster/install/model/firewall.ts';
import {
  aptInstall,
  missingPackages,
  nixosModule,
  packageManagers,
} from '../../cluster/install/model/packages.ts';
import { appArmorFiles, bubblewrapCopy, profilePath } from '../../lib/apparmor-profile.ts';
import { shellWords } from '../../lib/command-text.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { isLoopback } from '../../lib/ip-address.ts';
import {
  describeFailure,
  findProgram,
  helperEnvironment,
  runProgram,
} from '../../lib/system/programs.ts';
import { type Config, configuredReach, textOf } from '../../platform/config/model/config.ts';
import { inboundPorts } from '../../platform/config/model/inbound-ports.ts';
import type { Cli } from '../cli.ts';
import { openSetupRecord, runUndo } from './setup-record.ts';

/** One step of the plan. Planning changes nothing, and every step can be repeated. */
export interface Change {
  readonly description: string;
  /** Called after `apply`. Returns whether a running daemon must restart. */
  needsRestart?(): boolean;
  apply(): Promise<unknown>;
}

/** The versions in BusyBox do not count, because they lack options that Muster needs. */
function hasProgram(program: string, directories: string): boolean {
  const path = findProgram(program, directories);
  return path !== undefined && basename(realpathSync(path)) !== 'busybox';
}

/** Debian's python3-venv has no program. It installs pip as a wheel, for new virtual environments. */
function hasPipWheel(directories: string): boolean {
  return directories
    .split(':')
    .map((directory) => join(directory, '../share/python-wheels'))
    .some(
      (wheels) => existsSync(wheels) && readdirSync(wheels).some((it) => it.startsWith('pip-')),
    );
}

/** After dpkg was killed, apt refuses to run, and programs may exist whose packages are not configured. */
export async function packageRepairs({ env }: Cli): Promise<readonly Change[]> {
  if ((await readdir('/var/lib/dpkg/updates').catch(() => [])).every((name) => /\D/.test(name)))
    return [];
  const options = installerOptions(env, helperEnvironment.PATH);
  const apply = async () => {
    // This fails if a dependency was not unpacked yet, which apt then installs.
    await succeeds(runProgram('dpkg', ['--configure', '--pending'], options));
    await runProgram('apt-get', [...aptInstall, '--fix-broken'], options);
  };
  return [{ description: 'finish an interrupted installation of packages', apply }];
}

/** Keeps the proxy settings, and keeps needrestart from restarting the owner's services. */
function installerOptions(given: Cli['env'], PATH: string) {
  const env = { ...given, PATH, DEBIAN_FRONTEND: 'noninteractive', NEEDRESTART_MODE: 'l' };
  return { env, timeoutMs: null, outputBytesMax: 64 << 20 };
}

export async function packageChanges(
  cli: Pick<Cli, 'env' | 'note'>,
  { PATH = helperEnvironment.PATH, hasVirtualIp = false } = {},
): Promise<readonly Change[]> {
  // The package of keepalived adds a system service, so only a node that needs it gets it.
  const isInstalled = (program: string) =>
    (program === 'keepalived' && !hasVirtualIp) ||
    hasProgram(program, PATH) ||
    (program === 'pip3' && hasPipWheel(PATH));
  const manager = packageManagers.find(({ program }) => findProgram(program, PATH));
  const packages = missingPackages(manager, isInstalled);
  if (packages.length === 0) return [];
  if (manager === undefined) {
    await cli.note(
      `no supported package manager was found; install these yourself: ${packages.join(' ')}`,
    );
    return [];
  }
  const { program, install, refresh } = manager;
  const run = (...args: string[]) => runProgram(program, args, installerOptions(cli.env, PATH));
  const apply = async () => {
    if (await succeeds(run(...install, ...packages))) return;
    if (refresh) await succeeds(run(...refresh));
    // A package that the distribution lacks must not keep the others from being installed.
    const failures = new Map<string, string>();
    for (const name of packages)
      await run(...install, name).catch((error: unknown) =>
        failures.set(name, describeFailure(error)),
      );
    if (failures.size > 0)
      throw new MusterError(
        'UNAVAILABLE',
        `${program} cannot install ${[...failures.keys()].join(' ')}`,
        {
          details: [...failures.values()].at(-1),
        },
      );
  };
  return [
    {
      description: `install with ${program}: ${packages.join(' ')}`,
      needsRestart: () => missingPackages(manager, isInstalled).length < packages.length,
      apply,
    },
  ];
}

export async function appArmorChanges(cli: Cli): Promise<readonly Change[]> {
  if (!(await cli.daemonCode.commands()).restrictsSandboxes()) return [];
  const setupRecord = await openSetupRecord(cli);
  const outdated = Object.entries(appArmorFiles)
    .map(([path, text]) => [path, `# Written by \`muster setup\`.\n${text}`] as const)
    .filter(([path, text]) => !existsSync(path) || readFileSync(path, 'utf8') !== text);
  const apply = async () => {
    await setupRecord.record(['rm', '-rf', dirname(bubblewrapCopy)]);
    for (const [path, text] of outdated) {
      await setupRecord.record(['rm', '-f', path]);
      await mkdir(dirname(path), { recursive: true });
      await writeFile(path, text, { mode: 0o644 });
    }
    await setupRecord.apply({
      apply: ['apparmor_parser', '--replace', profilePath],
      undo: ['apparmor_parser', '--remove', profilePath],
    });
  };
  const description = `allow the node's sandboxes, with the AppArmor profile ${profilePath} and a copy of bubblewrap`;
  return [{ description, needsRestart: () => outdated.length > 0, apply }];
}

/** Adds rules only to a firewall that is active, and removes the rules for earlier networks and ports. */
export async function firewallChanges(cli: Cli, config: Config): Promise<readonly Change[]> {
  const consent = await proposeConsent(cli.home, config);
  if (consent === undefined) return [];
  const { firewall, networks, ports } = consent;
  const setupRecord = await openSetupRecord(cli);
  const wanted = new Set<string>();
  const changes = networks.map((network): Change => {
    const rules = rulesFor[firewall](network, ports);
    for (const { undo } of rules) wanted.add(shellWords(undo));
    return {
      description: `allow ${network.subnet} in ${firewall}: ${ports.join(' ')}`,
      async apply() {
        for (const rule of rules) await setupRecord.apply(rule);
      },
    };
  });
  if (networks.length === 0 && !isUnexposed(config))
    await cli.note(
      `this machine is on no private network, so no port is opened; other nodes need: ${ports.join(' ')}`,
    );
  const obsolete = (await setupRecord.lines())
    .filter((line) => /^(ufw|firewall-cmd) /.test(line) && !wanted.has(line))
    .map((line) => ({
      description: `remove an earlier rule: ${line}`,
      apply: () => runUndo(cli, line),
    }));
  return [...obsolete, ...changes, ...(await consentChanges(cli, consent))];
}

/** Resolves with undefined if no firewall is active. */
async function proposeConsent(home: string, config: Config): Promise<FirewallConsent | undefined> {
  const query = async (program: string, arg: string) =>
    (await runProgram(program, [arg]).catch(() => '')).trim();
  const hasUfw = (await query('ufw', 'status')).startsWith('Status: active');
  if (!hasUfw && (await query('firewall-cmd', '--state')) !== 'running') return undefined;
  const zoneOf = async (name: string) =>
    (await query('firewall-cmd', `--get-zone-of-interface=${name}`)) ||
    (await query('firewall-cmd', '--get-default-zone'));
  const networks: ApprovedNetwork[] = [];
  for (const [name, addresses = []] of servedInterfaces(config)) {
    const subnets = new Set(addresses.flatMap(({ cidr }) => localNetwork(name, cidr ?? '') ?? []));
    for (const subnet of subnets)
      networks.push(hasUfw ? { subnet } : { subnet, zone: await zoneOf(name) });
  }
  return { home, firewall: hasUfw ? 'ufw' : 'firewalld', networks, ports: inboundPorts(config) };
}

async function consentChanges(cli: Cli, consent: FirewallConsent): Promise<readonly Change[]> {
  const { home, firewall, networks } = consent;
  const commands = await cli.daemonCode.commands();
  const before = await commands.readConsent(home);
  const needsRestart = () => !isDeepStrictEqual(before, consent);
  if (networks.length === 0) {
    const description = `close the ports that services publish in ${firewall}`;
    const apply = () => runUndo(cli, shellWords(withdrawConsent));
    return before ? [{ description, needsRestart, apply }] : [];
  }
  const subnets = networks.map(({ subnet }) => subnet).join(', ');
  return [
    {
      description: `let the node open a port in ${firewall} while a service publishes it, only to ${subnets}`,
      needsRestart,
      async apply() {
        await (await openSetupRecord(cli)).record(withdrawConsent);
        await commands.writeConsent(consent);
      },
    },
  ];
}

/** OpenRC's counterpart of the systemd unit. Workloads stop only when the machine shuts down. */
function openRcScript(command: readonly string[], home: string): string {
  const muster = shellWords(['env', `MUSTER_HOME=${home}`, ...command]);
  return `#!/sbin/openrc-run
# Written by \`muster setup\`.
description="Muster node"
depend() {
  need localmount
  want cgroups
  use net netmount docker
}
start() {
  ${muster} system up --detach
}
stop() {
  case $RC_GOINGDOWN in
  YES) ${muster} down --stop-tasks ;;
  *) ${muster} system down ;;
  esac
}
`;
}

/** Installs and starts the service. The node must not be running. */
export async function installOpenRc(cli: Cli, command: readonly string[]): Promise<void> {
  const setupRecord = await openSetupRecord(cli);
  const path = '/etc/init.d/muster';
  await setupRecord.record(['rm', '-f', path]);
  await writeFile(path, openRcScript(command, cli.home), { mode: 0o755 });
  await setupRecord.apply({
    apply: ['rc-update', 'add', 'muster', 'default'],
    undo: ['rc-update', 'del', 'muster', 'default'],
  });
  // OpenRC does not notice that `muster down` has stopped the node.
  for (const verb of ['zap', 'start'])
    await runProgram('rc-service', ['muster', verb], { timeoutMs: null });
}

function isUnexposed(config: Config): boolean {
  return configuredReach(config) === 'outbound' || isLoopback(textOf(config, 'bind'));
}

function servedInterfaces(config: Config) {
  return isUnexposed(config) ? [] : Object.entries(networkInterfaces());
}

/** Prints the module that replaces the setup on NixOS, and rejects with the steps that install it. */
export async function refuseNixos(cli: Cli, config: Config): Promise<never> {
  // NixOS opens a port to every source, so an interface with a public address stays closed.
  const local = servedInterfaces(config).filter(([name, addresses = []]) =>
    addresses.every(({ cidr }) => cidr?.startsWith('fe80:') || localNetwork(name, cidr ?? '')),
  );
  const ports = inboundPorts(config);
  await cli.out.write(
    nixosModule(
      local.map(([name]) => name),
      ports,
    ),
  );
  throw new MusterError('UNSATISFIABLE', 'on NixOS, only configuration.nix can add a service', {
    details: `on an interface with a public address, open these ports to your network yourself: ${ports.join(' ')}`,
    suggestion:
      'save the module above as /etc/nixos/muster.nix and add it to imports; then run: sudo muster daemon install --print | sudo tee /etc/nixos/muster.service && sudo nixos-rebuild switch',
  });
}
