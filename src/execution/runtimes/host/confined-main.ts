/**
 * Restricts this process with Landlock and seccomp, and then executes a command. It needs neither root nor
 * user namespaces. The arguments are the path of a JSON file with `ConfinementRules`, and the command.
 * Without arguments, the exit status reports whether the kernel is recent enough.
 */

import { ptr } from 'bun:ffi';
import * as fs from 'node:fs';
import { release } from 'node:os';
import { join } from 'node:path';
import type { SubprocessMain } from '../../../lib/subprocess-table.ts';
import { openCLibrary } from '../../../lib/system/libc.ts';
import { isSeccompArchitecture, landlockFilter, seccompFilter } from '../bubblewrap/seccomp.ts';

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

// From linux/landlock.h. The system calls have the same numbers on all architectures.
const systemCalls = { createRuleset: 444, addRule: 445, restrictSelf: 446 };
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
const PR_SET_SECCOMP = 22;
const PR_SET_NO_NEW_PRIVS = 38;
const SECCOMP_MODE_FILTER = 2;
/** SIGPIPE and SIGXFSZ. The runtime ignores them, which the command would inherit. */
const ignoredSignals = [13, 25];
/** The shell's status for a command that cannot be executed. */
const cannotExecute = 126;

const contentAccess = access.readFile | access.writeFile | access.truncate;
/** The rights that a rule for a file may have. The others need a directory. */
const fileAccess = contentAccess | access.execute | access.ioctlDevice | access.resolveUnix;

const openLibc = () =>
  openCLibrary({
    syscall: { args: ['u64', 'u64', 'u64', 'u64', 'u64'], returns: 'int' },
    prctl: { args: ['int', 'u64', 'u64', 'u64', 'u64'], returns: 'int' },
    signal: { args: ['int', 'u64'], returns: 'u64' },
    execv: { args: ['u64', 'u64'], returns: 'int' },
  });
type Libc = ReturnType<typeof openLibc>;

export const main: SubprocessMain = async ([rulesFile, ...command]) => {
  try {
    const libc = openLibc();
    const found = libc.syscall(systemCalls.createRuleset, 0, 0, LANDLOCK_CREATE_RULESET_VERSION, 0);
    const architecture = process.arch;
    if (found < since.refer || !isSeccompArchitecture(architecture))
      throw new Error('it needs 64-bit Linux 5.19 or newer, with Landlock enabled');
    if (rulesFile === undefined) return 0;
    // Only the driver can write this file.
    const rules = JSON.parse(fs.readFileSync(rulesFile, 'utf8')) as ConfinementRules;
    const version = Math.min(found, rules.versionMax ?? found);
    const ruleset = createRuleset(libc, version, rules);
    const filters = [
      seccompFilter(architecture, release(), { forbidSetuid: true }),
      landlockFilter(architecture, {
        deniesUnixSockets: version < since.resolveUnix,
        deniesTruncate: version < since.truncate,
        deniesNetwork: rules.isOffline,
      }),
    ];
    check(libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 'PR_SET_NO_NEW_PRIVS');
    check(libc.syscall(systemCalls.restrictSelf, ruleset, 0, 0, 0), 'landlock_restrict_self');
    for (const filter of filters) {
      const program = new BigUint64Array([BigInt(filter.length / 8), BigInt(ptr(filter))]);
      check(libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, ptr(program), 0, 0), 'PR_SET_SECCOMP');
    }
    execute(libc, command);
  } catch (error) {
    const cause = error instanceof Error ? error.message : String(error);
    fs.writeSync(2, `landlock: cannot confine the command: ${cause}\n`);
  }
  return cannotExecute;
};

function check(result: number, call: string): number {
  if (result < 0) throw new Error(`${call} has failed`);
  return result;
}

/** Returns the descriptor of a ruleset that denies everything but the rules. */
function createRuleset(libc: Libc, version: number, rules: ConfinementRules): number {
  const added = [since.truncate, since.ioctlDevice, since.resolveUnix];
  const handled = (access.truncate << BigInt(added.filter((it) => it <= version).length)) - 1n;
  // struct landlock_ruleset_attr. An older kernel accepts the later fields if they are zero.
  const attributes = new BigUint64Array([handled, 0n, version >= since.scopes ? allScopes : 0n]);
  const ruleset = check(
    libc.syscall(systemCalls.createRuleset, ptr(attributes), attributes.byteLength, 0, 0),
    'landlock_create_ruleset',
  );
  const allow = (paths: readonly string[], rights: bigint) => {
    for (const path of paths) addRule(libc, ruleset, path, rights & handled);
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
function addRule({ syscall }: Libc, ruleset: number, path: string, rights: bigint): void {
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
  syscall(systemCalls.addRule, ruleset, LANDLOCK_RULE_PATH_BENEATH, ptr(rule), 0);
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

function execute({ signal, execv }: Libc, command: readonly string[]): never {
  for (const number of ignoredSignals) signal(number, 0);
  const words = command.map((word) => Buffer.from(`${word}\0`));
  const argv = new BigUint64Array([...words.map((word) => BigInt(ptr(word))), 0n]);
  execv(argv[0] ?? 0n, ptr(argv));
  // This use also keeps `words` alive during the call.
  throw new Error(`${String(words[0]).slice(0, -1)} cannot be executed`);
}
