/**
 * Host accounts backed by PAM, `id` and `getent`. Each password check runs in its own helper
 * process.
 */

import type { ChildProcess } from 'node:child_process';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { printable } from '../../../lib/printable.ts';
import { channelTo } from '../../../lib/rpc/subprocess.ts';
import { subprocessArguments } from '../../../lib/subprocess.ts';
import { descendants, readProcessTable, sendSignal } from '../../../lib/system/process-table.ts';
import {
  describeFailure,
  helperEnvironment,
  runProgram,
  startProgram,
} from '../../../lib/system/programs.ts';
import { isDivided } from '../../../lib/system/service-users.ts';
import { type Config, listOf, textOf } from '../../../platform/config/model/config.ts';
import type { HostSigninFacts } from '../model/host-signin.ts';
import { PasswordCheckLimiter } from '../password-check-limiter.ts';
import type { HostAccounts, HostAuthResult } from '../ports.ts';
import type { PamProtocol } from './helper.ts';
import { type PamRequest, type PamResponse, pamCodes } from './protocol.ts';

/**
 * Timeout of a PAM request. It allows for a second factor or a slow directory service, without
 * keeping the user waiting too long at the sign-in form.
 */
const deadlineMs = 15_000;
const lookupTimeoutMs = 2000;
const dayMs = 86_400_000;
/** Maximum number of concurrent helper processes. Each uses about 50 MB. */
const concurrentHelpersMax = 2;

interface PamOptions {
  /** The PAM service name: the file in /etc/pam.d that configures authentication. */
  readonly service: string;
  /** The directory of the service files. Default: the system's. */
  readonly serviceDirectory?: string;
}

type Checked = Extract<PamResponse, { kind: 'checked' }>;

/** This host's accounts. A crashing or hanging PAM module affects only one helper process. */
export class PamAccounts implements HostAccounts {
  readonly #options: PamOptions;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #limiter = new PasswordCheckLimiter(concurrentHelpersMax);

  constructor(options: PamOptions, clock: Clock, log: Log) {
    this.#options = options;
    this.#clock = clock;
    this.#log = log;
  }

  async groupsOf(name: string): Promise<readonly string[] | undefined> {
    try {
      // Group names may contain spaces, so use -z. `id` uses the host's NSS configuration.
      const options = { timeoutMs: lookupTimeoutMs, env: hostEnvironment };
      const stdout = await runProgram('id', ['-Gnz', '--', name], options);
      return stdout.split('\0').filter((group) => group !== '');
    } catch (error) {
      const stderr = describeFailure(error);
      // Do not log unknown names: they may be passwords typed into the wrong field.
      if (!stderr.includes('no such user')) {
        this.#log.warn('failed to read the groups of a host account', {
          error: stderr.slice(0, 200),
        });
      }
      return undefined;
    }
  }

  async isLockedOrExpired(name: string): Promise<boolean> {
    const options = { timeoutMs: lookupTimeoutMs, env: hostEnvironment };
    // Directory accounts (LDAP, SSSD) have no shadow entry. Only PAM can reject them.
    const stdout = await runProgram('getent', ['shadow', name], options).catch(() => '');
    // See shadow(5): the password hash and the account's expiry date in days since the epoch.
    const [, password = '', , , , , , expiresDay = ''] = stdout.trimEnd().split(':');
    // `usermod --lock` prefixes the hash with `!`. A `!` with no hash after it only means that the
    // account never had a password, so it does not count as locked.
    const isLocked = /^![^!*]/.test(password);
    const today = Math.floor(this.#clock.wallNow() / dayMs);
    return isLocked || (expiresDay !== '' && Number(expiresDay) <= today);
  }

  async verify(name: string, password: string, remoteHost: string): Promise<HostAuthResult> {
    // Reject a password that contains NUL. PAM reads it as a C string and would ignore the rest.
    if (password.includes('\0')) return { kind: 'wrong' };
    try {
      const response = await this.#limiter.take(() =>
        this.#request({ name, password }, remoteHost),
      );
      if (response.kind === 'unusable') throw unavailable(response.problem);
      return this.#verdictOf(name, response);
    } catch (error) {
      const { message, details } = toMusterError(error);
      this.#log.warn(message, { account: name, details });
      throw error;
    }
  }

  async #request(account: PamRequest['account'], remoteHost: string): Promise<PamResponse> {
    const { service, serviceDirectory = null } = this.#options;
    const request = { service, serviceDirectory, remoteHost, account };
    return await runHelper(request, this.#clock);
  }

  #verdictOf(name: string, { step, code, text }: Checked): HostAuthResult {
    if (code === pamCodes.success) return { kind: 'good' };
    const { service } = this.#options;
    if (step === 'start') throw unavailable(`PAM service ${service}: ${printable(text)}`);
    if (code !== pamCodes.authenticationFailed) {
      this.#log.warn('PAM rejected an account', { account: name, service, step, code, text });
    }
    if (step === 'account') return { kind: 'unusable', reason: reasons[code] ?? notAllowed };
    if (code === pamCodes.sessionFailed) {
      return { kind: 'unusable', reason: 'the host requires more than a password to sign in' };
    }
    return { kind: 'wrong' };
  }
}

/** Returns diagnostics for host account sign-in, or null if it is disabled. */
export async function hostSigninFacts(
  home: string,
  config: Config,
  clock: Clock,
): Promise<HostSigninFacts | null> {
  if (textOf(config, 'pam.enabled') === 'off') return null;
  const service = textOf(config, 'pam.service');
  const lists = ['pam.admins', 'pam.submitters', 'pam.viewers', 'pam.guests'] as const;
  return {
    service,
    isNodeOfRoot: process.getuid?.() === 0 || (await isDivided(home)),
    hasService: await hasPamService(service),
    problem: await pamProblem(clock),
    hasAllowedAccounts: lists.some((key) => listOf(config, key).length > 0),
  };
}

/** Returns the reason why PAM cannot be used on this host, or null if it works. */
export async function pamProblem(clock: Clock): Promise<string | null> {
  const probe = { service: '', serviceDirectory: null, remoteHost: '', account: null };
  try {
    const response = await runHelper(probe, clock);
    return response.kind === 'unusable' ? response.problem : null;
  } catch (error) {
    const { message, details } = toMusterError(error);
    return [message, details].filter(Boolean).join(': ');
  }
}

/** The directories in which administrators and distributions install PAM service files. */
const serviceDirectories = ['/etc/pam.d', '/usr/lib/pam.d'];

export async function hasPamService(service: string): Promise<boolean> {
  const found = serviceDirectories.map((directory) =>
    stat(join(directory, service)).catch(() => null),
  );
  return (await Promise.all(found)).some((file) => file?.isFile() === true);
}

const notAllowed = 'the host denies access to this account';
const newPassword = 'the password has expired: set a new one on the host with passwd';
const reasons: Readonly<Record<number, string>> = {
  [pamCodes.newPasswordRequired]: newPassword,
  [pamCodes.authenticationExpired]: newPassword,
  [pamCodes.accountExpired]: 'the account has expired',
};

function unavailable(details: string): MusterError {
  return new MusterError('UNAVAILABLE', 'host account authentication is unavailable', {
    details,
    suggestion: 'run: muster doctor',
  });
}

/** A fixed environment, so that account lookups do not depend on the daemon's environment. */
const hostEnvironment = { ...helperEnvironment, LC_ALL: 'C' };

/**
 * Runs one PAM request in a helper process. At the deadline, the helper and its descendants are
 * killed. Rejects with TIMEOUT, or with UNAVAILABLE if the helper crashes.
 */
async function runHelper(request: PamRequest, clock: Clock): Promise<PamResponse> {
  const child = startProgram(process.execPath, subprocessArguments('__accounts', import.meta.url), {
    cwd: '/',
    env: hostEnvironment,
    stdio: ['ignore', 'ignore', 'ignore', 'pipe'],
    // Use a separate process group, so that signals to the daemon's group do not reach the helper.
    detached: true,
  });
  const channel = channelTo<PamProtocol>(child, 'the PAM helper process', 'descriptor');
  const { promise, resolve, reject } = Promise.withResolvers<PamResponse>();
  const cancel = clock.after(deadlineMs, () => reject(timeoutError()));
  child.once('error', (error) => reject(toMusterError(error)));
  // The exit reports a crash, because a process started by a module may keep the channel open.
  child.once('exit', (code, signal) => reject(helperCrashError(signal ?? `exit code ${code}`)));
  channel.call('check', request).then(resolve, (error: unknown) => {
    if (!channel.isClosed) reject(toMusterError(error));
  });
  try {
    return await promise;
  } finally {
    cancel();
    await killTree(child);
    channel.close();
  }
}

/**
 * Kills the helper and its descendants, unless the helper has exited. Walks the process tree,
 * because a process started by a PAM module may have left the helper's process group and session.
 */
async function killTree({ pid, exitCode, signalCode }: ChildProcess): Promise<void> {
  if (pid === undefined || exitCode !== null || signalCode !== null) return;
  const descendantPids = descendants(await readProcessTable(), pid);
  for (const each of [pid, ...descendantPids]) sendSignal(each, 'SIGKILL');
}

function timeoutError(): MusterError {
  return new MusterError('TIMEOUT', 'host account authentication timed out', {
    details: `PAM took longer than ${deadlineMs / 1000} s`,
    suggestion: 'check that this host can reach its directory service (LDAP, SSSD)',
  });
}

function helperCrashError(how: string): MusterError {
  return new MusterError('UNAVAILABLE', 'host account authentication is unavailable', {
    details: `the PAM helper process ended with ${how}`,
    suggestion: 'run muster doctor and check the log of this node',
  });
}
