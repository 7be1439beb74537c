/**
 * Restricts a command with Landlock and seccomp. That needs neither root nor user namespaces. The arguments
 * are the path of a JSON file with `ConfinementRules`, and the command. Without arguments, the exit status
 * reports whether the kernel is recent enough.
 *
 * The helper becomes the command's supervisor, and a second helper restricts itself and executes the command.
 * If the machine permits no supervisor, the first helper does that, with a filter that denies more.
 */

import { ptr } from 'bun:ffi';
import * as fs from 'node:fs';
import { release } from 'node:os';
import { join } from 'node:path';
import type { SubprocessMain } from '../../../lib/subprocess-table.ts';
import { isSeccompArchitecture, seccompFilter } from '../bubblewrap/seccomp.ts';
import { OwnSockets } from './confined-sockets.ts';
import { landlockFilter } from './landlock-filter.ts';
import { handOver, supervise, supervisedFlag } from './supervisor.ts';
import { call, libc, mustCall, ownEnvironment, wordArray } from './system-calls.ts';

/** What a confined command may access. All paths are absolute, and need not exist. */
export interface ConfinementRules {
  readonly read: readonly string[];
  readonly write: readonly string[];
  /** Directories in which files can be created and opened by name, but not listed. */
  readonly unlisted: readonly string[];
  /** Directories that can be listed, but whose files cannot be opened. */
  readonly listed?: readonly string[];
  /** Directories that stay inaccessible although they are inside one of `read`. */
  readonly hidden: readonly string[];
  readonly isOffline: boolean;
  /** Lets tests use Landlock as an older kernel provides it. */
  readonly versionMax?: number;
}

// From linux/landlock.h.
const LANDLOCK_CREATE_RULESET_VERSION = 1;
const LANDLOCK_RULE_PATH_BENEATH = 1;
const access = {
  execute: 1n << 0n,
  writeFile: 1n << 1n,
  readFile: 1n << 2n,
  readDirectory: 1n << 3n,
  removeFile: 1n << 5n,
  makeRegular: 1n << 8n,
  truncate: 1n << 14n,
  ioctlDevice: 1n << 15n,
  resolveUnix: 1n << 16n,
};
/** LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET and LANDLOCK_SCOPE_SIGNAL. */
const allScopes = 3n;
/** The versions of Landlock's ABI that added a restriction. Version 1 forbids renames between directories. */
const since = { refer: 2, truncate: 3, ioctlDevice: 5, scopes: 6, resolveUnix: 9 };

const O_PATH = 0o1000_0000;
const PR_SET_NO_NEW_PRIVS = 38;
const SECCOMP_SET_MODE_FILTER = 1;
/** SECCOMP_FILTER_FLAG_NEW_LISTENER and SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV. */
const listenerFlags = 8 | 32;
/** SIGPIPE and SIGXFSZ. The runtime ignores them, which the command would inherit. */
const ignoredSignals = [13, 25];
/** The shell's status for a command that cannot be executed. */
const cannotExecute = 126;

const contentAccess = access.readFile | access.writeFile | access.truncate;
/** The rights that a rule for a file may have. The others need a directory. */
const fileAccess = contentAccess | access.execute | access.ioctlDevice | access.resolveUnix;

export const main: SubprocessMain = async (args) => {
  const channel = args[0] === supervisedFlag ? Number(args[1]) : undefined;
  const [rulesFile, ...command] = args.slice(channel === undefined ? 0 : 2);
  try {
    const found = call('landlock_create_ruleset', 0, 0, LANDLOCK_CREATE_RULESET_VERSION);
    const architecture = process.arch;
    if (found < since.refer || !isSeccompArchitecture(architecture))
      throw new Error('it needs 64-bit Linux 5.19 or newer, with Landlock enabled');
    if (rulesFile === undefined) return 0;
    // Only the driver can write this file.
    const rules = JSON.parse(fs.readFileSync(rulesFile, 'utf8')) as ConfinementRules;
    if (channel === undefined) {
      const sockets = new OwnSockets(rules.write.flatMap(realPath), rules.isOffline);
      const status = supervise(args, sockets);
      if (status !== undefined) return status;
    }
    const version = Math.min(found, rules.versionMax ?? found);
    const ruleset = createRuleset(version, rules);
    const filter = landlockFilter(architecture, {
      isSupervised: channel !== undefined,
      coversUnixSockets: version >= since.resolveUnix,
      coversTruncate: version >= since.truncate,
      isOffline: rules.isOffline,
    });
    mustCall('prctl', PR_SET_NO_NEW_PRIVS, 1);
    mustCall('landlock_restrict_self', ruleset, 0);
    if (channel === undefined) mustCall(...loading(filter, 0));
    else {
      const listener = call(...loading(filter, listenerFlags));
      // The first helper then runs the command without a supervisor.
      if (listener < 0 || !handOver(channel, listener)) return cannotExecute;
    }
    mustCall(...loading(seccompFilter(architecture, release(), { forbidSetuid: true }), 0));
    for (const number of ignoredSignals) libc().signal(number, 0);
    mustCall('execve', Buffer.from(`${command[0]}\0`), wordArray(command), ownEnvironment());
  } catch (error) {
    const cause = error instanceof Error ? error.message : String(error);
    if (channel === undefined || isHandedOver(channel))
      fs.writeSync(2, `landlock: cannot confine the command: ${cause}\n`);
  }
  return cannotExecute;
};

/** Before the handover, the first helper repeats the steps of a failed second one, and reports the error. */
const isHandedOver = (channel: number): boolean => !fs.existsSync(`/proc/self/fd/${channel}`);

/** The system call that loads a filter. Its instructions follow `struct sock_fprog` in the same array. */
function loading(filter: Uint8Array, flags: number): Parameters<typeof call> {
  const program = Buffer.from(new ArrayBuffer(16 + filter.length));
  program.writeUInt16LE(filter.length / 8);
  program.writeBigUInt64LE(BigInt(ptr(program) + 16), 8);
  program.set(filter, 16);
  return ['seccomp', SECCOMP_SET_MODE_FILTER, flags, program];
}

/** Returns the descriptor of a ruleset that denies everything but the rules. */
function createRuleset(version: number, rules: ConfinementRules): number {
  const added = [since.truncate, since.ioctlDevice, since.resolveUnix];
  const handled = (access.truncate << BigInt(added.filter((it) => it <= version).length)) - 1n;
  // struct landlock_ruleset_attr. An older kernel accepts the later fields if they are zero.
  const attributes = new BigUint64Array([handled, 0n, version >= since.scopes ? allScopes : 0n]);
  const ruleset = mustCall('landlock_create_ruleset', attributes, attributes.byteLength, 0);
  const allow = (paths: readonly string[], rights: bigint) => {
    for (const path of paths) addRule(ruleset, path, rights & handled);
  };
  const hidden = rules.hidden.flatMap(realPath);
  allow(
    rules.read.flatMap(realPath).flatMap((path) => without(path, hidden)),
    access.execute | access.readFile | access.readDirectory,
  );
  allow(rules.write, handled);
  allow(rules.unlisted, contentAccess | access.makeRegular | access.removeFile);
  allow(rules.listed ?? [], access.readDirectory);
  return ruleset;
}

/** A rule that cannot be added only denies more. That happens for missing paths, pipes and sockets. */
function addRule(ruleset: number, path: string, rights: bigint): void {
  let fd: number;
  try {
    fd = fs.openSync(path, O_PATH);
  } catch {
    return;
  }
  // The packed struct landlock_path_beneath_attr.
  const rule = Buffer.from(new ArrayBuffer(12));
  rule.writeBigUInt64LE(fs.fstatSync(fd).isDirectory() ? rights : rights & fileAccess);
  rule.writeInt32LE(fd, 8);
  call('landlock_add_rule', ruleset, LANDLOCK_RULE_PATH_BENEATH, rule, 0);
  fs.closeSync(fd);
}

function realPath(path: string): readonly string[] {
  try {
    return [fs.realpathSync(path)];
  } catch {
    return [];
  }
}

/** Landlock has no rule that denies, so a directory around a hidden one is replaced by its other entries. */
function without(path: string, hidden: readonly string[]): readonly string[] {
  if (hidden.includes(path)) return [];
  if (!hidden.some((it) => it.startsWith(`${path}/`))) return [path];
  return fs
    .readdirSync(path, { withFileTypes: true })
    .filter((entry) => !entry.isSymbolicLink())
    .flatMap(({ name }) => without(join(path, name), hidden));
}
