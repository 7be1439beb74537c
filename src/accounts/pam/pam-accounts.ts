import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { promisify } from 'node:util';
import type { HostSigninFacts } from '../../cluster/doctor/model/facts.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { subprocessArguments } from '../../lib/executable.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { printable } from '../../lib/printable.ts';
import { descendants, readProcessTable, sendSignal } from '../../lib/system/process-table.ts';
import { type Config, listOf, textOf } from '../../platform/config/model/config.ts';
import type { HostAccounts, HostVerdict } from '../ports.ts';
import { Turns } from '../scrypt-passwords.ts';
import { type PamAnswer, type PamRequest, pamCodes } from './protocol.ts';

const run = promisify(execFile);
/** A second factor, or a directory far away, takes its time; nobody waits longer in front of a form. */
const deadlineMs = 15_000;
const groupsMs = 2000;
const dayMs = 86_400_000;
/** A helper takes 50 MB for as long as it lives. */
const atOnceMax = 2;

interface PamOptions {
  /** Name of the PAM service: the file in /etc/pam.d that says how accounts are checked. */
  readonly service: string;
  /** Folder of the service files; absent: that of the system. */
  readonly serviceDirectory?: string;
}

type Checked = Extract<PamAnswer, { kind: 'checked' }>;

/** The accounts of this machine, by PAM. Each question is answered by a process of its own. */
export class PamAccounts implements HostAccounts {
  readonly #options: PamOptions;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #turns = new Turns(atOnceMax);

  constructor(options: PamOptions, clock: Clock, log: Log) {
    this.#options = options;
    this.#clock = clock;
    this.#log = log;
  }

  async groupsOf(name: string): Promise<readonly string[] | undefined> {
    try {
      // Names of groups may have spaces: -z keeps them apart. `id` asks whatever the host asks.
      const options = { timeout: groupsMs, env: hostEnvironment };
      const { stdout } = await run('id', ['-Gnz', '--', name], options);
      return stdout.split('\0').filter((group) => group !== '');
    } catch (error) {
      const said = error instanceof Error && 'stderr' in error ? String(error.stderr) : '';
      // Names that somebody typed are not logged: they may be passwords.
      if (!said.includes('no such user')) {
        this.#log.warn('the groups of an account cannot be read', { error: said.slice(0, 200) });
      }
      return undefined;
    }
  }

  async isClosed(name: string): Promise<boolean> {
    const options = { timeout: groupsMs, env: hostEnvironment };
    // Accounts of a directory have no line there: it is for PAM alone to say whether they may sign in.
    const { stdout } = await run('getent', ['shadow', name], options).catch(() => ({ stdout: '' }));
    // See shadow(5): the password, and the day from which the account cannot be used.
    const [, password = '', , , , , , expiresDay = ''] = stdout.trimEnd().split(':');
    // `usermod --lock` puts the mark before the password; the mark alone is an account that never had one.
    const isLocked = /^![^!*]/.test(password);
    const today = Math.floor(this.#clock.wallNow() / dayMs);
    return isLocked || (expiresDay !== '' && Number(expiresDay) <= today);
  }

  async verify(name: string, password: string, remoteHost: string): Promise<HostVerdict> {
    // C ends a text there: what follows would not count.
    if (password.includes('\0')) return { kind: 'wrong' };
    try {
      const answer = await this.#turns.take(() => this.#ask({ name, password }, remoteHost));
      if (answer.kind === 'unusable') throw unavailable(answer.problem);
      return this.#verdictOf(name, answer);
    } catch (error) {
      const { message, details } = toMusterError(error);
      this.#log.warn(message, { account: name, details });
      throw error;
    }
  }

  async #ask(account: PamRequest['account'], remoteHost: string): Promise<PamAnswer> {
    const { service, serviceDirectory = null } = this.#options;
    const request = { service, serviceDirectory, remoteHost, account };
    return await askHelper(request, this.#clock);
  }

  #verdictOf(name: string, { step, code, text }: Checked): HostVerdict {
    if (code === pamCodes.success) return { kind: 'good' };
    const { service } = this.#options;
    if (step === 'start') throw unavailable(`PAM service ${service}: ${printable(text)}`);
    if (code !== pamCodes.authenticationFailed) {
      this.#log.warn('PAM refused an account', { account: name, service, step, code, text });
    }
    if (step === 'account') return { kind: 'unusable', reason: reasons[code] ?? notAllowed };
    if (code === pamCodes.sessionFailed) {
      return { kind: 'unusable', reason: 'this machine asks for more than a password' };
    }
    return { kind: 'wrong' };
  }
}

/** Whether accounts of this machine can sign in; null: they are not to. */
export async function hostSigninFacts(
  config: Config,
  clock: Clock,
): Promise<HostSigninFacts | null> {
  if (textOf(config, 'pam.enabled') === 'off') return null;
  const service = textOf(config, 'pam.service');
  const lists = ['pam.admins', 'pam.operators', 'pam.submitters', 'pam.viewers'] as const;
  return {
    service,
    hasService: await hasPamService(service),
    problem: await pamProblem(clock),
    isAnybodyListed: lists.some((key) => listOf(config, key).length > 0),
  };
}

/** Why PAM cannot be used on this machine; null: it can. */
export async function pamProblem(clock: Clock): Promise<string | null> {
  const nothing = { service: '', serviceDirectory: null, remoteHost: '', account: null };
  try {
    const answer = await askHelper(nothing, clock);
    return answer.kind === 'unusable' ? answer.problem : null;
  } catch (error) {
    const { message, details } = toMusterError(error);
    return [message, details].filter(Boolean).join(': ');
  }
}

/** Where distributions and administrators put the files of services. */
const serviceDirectories = ['/etc/pam.d', '/usr/lib/pam.d'];

export async function hasPamService(service: string): Promise<boolean> {
  const found = serviceDirectories.map((directory) =>
    stat(join(directory, service)).catch(() => null),
  );
  return (await Promise.all(found)).some((file) => file?.isFile() === true);
}

const notAllowed = 'this machine does not let the account in';
const newPassword = 'the password has expired: set a new one on the machine, with passwd';
const reasons: Readonly<Record<number, string>> = {
  [pamCodes.newPasswordRequired]: newPassword,
  [pamCodes.authenticationExpired]: newPassword,
  [pamCodes.accountExpired]: 'the account has expired',
};

function unavailable(details: string): MusterError {
  return new MusterError('UNAVAILABLE', 'the accounts of this machine cannot be checked', {
    details,
    suggestion: 'see: muster doctor',
  });
}

/** Whatever asks the host for its accounts does not depend on what the daemon was started with. */
const hostEnvironment = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', LC_ALL: 'C' };

/**
 * Starts a process that asks PAM once and ends. It, and whatever a module has started in it, is killed at
 * the deadline. Rejects with TIMEOUT, or UNAVAILABLE when it dies of the host's modules.
 */
async function askHelper(request: PamRequest, clock: Clock): Promise<PamAnswer> {
  const child = spawn(process.execPath, subprocessArguments('__accounts', import.meta.url), {
    cwd: '/',
    env: hostEnvironment,
    // The answer has a pipe of its own: what modules print is not for us.
    stdio: ['pipe', 'ignore', 'ignore', 'pipe'],
    // Signals for the daemon's group are not for it.
    detached: true,
  });
  const { promise: line, resolve, reject } = Promise.withResolvers<string>();
  const cancel = clock.after(deadlineMs, () => reject(tooLate()));
  child.once('error', (error) => reject(toMusterError(error)));
  child.once('exit', (code, signal) => {
    if (code !== 0) reject(died(signal ?? `exit code ${code}`));
  });
  child.stdin?.on('error', () => {
    // It is gone before it has read: how it ended says more.
  });
  child.stdin?.end(JSON.stringify(request));
  const answers = child.stdio[3] as Readable; // A pipe that we read, as asked for above.
  // Not its end: what a module leaves running may hold the pipe open.
  createInterface(answers).once('line', resolve);
  try {
    // Our own helper wrote it.
    return JSON.parse(await line) as PamAnswer;
  } finally {
    cancel();
    answers.destroy();
    await killTree(child);
  }
}

/** Modules start programs in sessions of their own, so the tree is walked; one that has ended is left. */
async function killTree({ pid, exitCode, signalCode }: ChildProcess): Promise<void> {
  if (pid === undefined || exitCode !== null || signalCode !== null) return;
  const below = descendants(await readProcessTable(), pid);
  for (const each of [pid, ...below]) sendSignal(each, 'SIGKILL');
}

function tooLate(): MusterError {
  return new MusterError('TIMEOUT', 'the accounts of this machine did not answer in time', {
    details: `PAM took longer than ${deadlineMs / 1000} s`,
    suggestion: 'is the directory service of this machine (LDAP, SSSD) reachable?',
  });
}

function died(how: string): MusterError {
  return new MusterError('UNAVAILABLE', 'the accounts of this machine cannot be checked', {
    details: `the process that asks PAM ended with ${how}`,
    suggestion: 'see: muster doctor, and the log of this node',
  });
}
