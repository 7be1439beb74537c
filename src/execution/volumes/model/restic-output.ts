/**
 * Interprets the messages of restic 0.14 and later, and of the rclone that serves a repository. The older
 * versions have no distinct exit statuses. Other code depends only on the reason codes and numbers from here.
 */
import { type ErrorReason, reworded, toMusterError } from '../../../lib/errors.ts';
import type { JobProgress } from './jobs.ts';

/** The exit statuses that count as success, if restic has printed only these lines. */
export const tolerated = {
  /** A workload has deleted a file while it was read. */
  backup: {
    status: 3,
    lines: /\/data\/.*no such file or directory$|^Warning: |^unable to open cache/,
  },
  /** No job may create a device, and the node cannot store all metadata. */
  restore: {
    status: 1,
    lines:
      /^ignoring error for [^:]*: operation not permitted$|(mknod|xattr|lchown).*(not permitted|not supported|invalid argument)$|lost their holes$|^Fatal: There were|^unable to open cache/i,
  },
} as const;

const patterns = {
  full: /no space left|disk quota exceeded/,
  wrongPassword: /wrong password or no key found/,
  unopened: /unable to open config file/,
  /** The server was not reached, or has rejected the request, so the state of the repository is unknown. */
  unreachable:
    /dial tcp|connection (refused|reset|lost|closed|already closed|timed out)|broken pipe|(i\/o|handshake) timeout|": EOF|no such host|network is unreachable|x509:|tls:|ssh command exited|HTTP response \((?!404)|access denied|forbidden|permission denied/i,
  /** The content of a file has arrived, and is wrong. */
  corrupt: /ciphertext verification failed|Pack ID does not match|wrong data returned/,
  /** A lost connection has these effects too. */
  incomplete:
    /repository contains errors|LoadIndex returned errors|invalid data returned|not found in (the )?(repository|index)|<(data|index)\/\w+>.*(no such file|does not exist)/,
  brokenCache: /^unable to open cache/,
  blockedByDirectory: /is a directory|file exists|not empty/,
};
type Finding = keyof typeof patterns;

/** Whether a line or an error of restic reports the finding. */
export const reports = (finding: Finding, text: string): boolean => patterns[finding].test(text);

/**
 * Parses the line that restic prints before it repeats a request, which it does for up to 15 minutes. From
 * version 0.18 on, that includes the first request, for the repository's `config`.
 */
export function parseRetry(line: string): { cause: string; isOpening: boolean } | undefined {
  const [, request, cause] = /^(\S.*?) returned error, retrying after \S+: (.+)/.exec(line) ?? [];
  return cause === undefined
    ? undefined
    : { cause, isOpening: request?.includes('<config/') === true };
}

/** Collects the error output of one run of restic, of which an error has only the end. */
export class ResticErrors {
  readonly #lines = new Set<RegExp>();

  read(line: string): void {
    for (const pattern of Object.values(patterns)) if (pattern.test(line)) this.#lines.add(pattern);
  }

  has(finding: Finding): boolean {
    return this.#lines.has(patterns[finding]);
  }

  get reason(): ErrorReason['code'] | undefined {
    if (this.has('wrongPassword')) return 'wrong_repository_password';
    if (this.has('corrupt')) return 'repository_damaged';
    if (this.has('full')) return 'repository_full';
    if (this.has('unreachable')) return undefined;
    if (this.has('unopened')) return 'repository_missing';
    return this.has('incomplete') ? 'repository_damaged' : undefined;
  }

  /** Adds the reason to the error of that run, and puts it on one line for tables and alerts. */
  explain(error: unknown): unknown {
    const { reason: code } = this;
    const failure = toMusterError(error);
    if (failure.code !== 'CONFLICT') return error;
    const details = failure.details?.replaceAll(/\s*\n\s*/g, '; ');
    return reworded(error, {
      ...(code === 'wrong_repository_password' && {
        message: "the repository's password is wrong",
      }),
      ...(details && { details }),
      ...(code && { reason: { code } }),
    });
  }
}

const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
const bytesOf = (amount = '', unit = '') =>
  Math.round(Number(amount) * 1024 ** units.indexOf(unit));
/** With `--json`, restic would also change its error messages, which decide whether a backup is complete. */
const backupStatus = /^\[[\d:]+\].* (\d+) files ([\d.]+) (\w+), total (\d+) files ([\d.]+) (\w+),/;

export interface ResticStatus extends Omit<JobProgress, 'activity' | 'problem'> {
  /** The number of files that a backup has found, plus the number that it has finished. */
  readonly files?: number;
  /** From the files and from the network. */
  readonly readBytes?: number;
}

/** Parses a status line of restic.sh: one of `restic backup`, or a counter from `/proc/PID/io`. */
export function parseStatus(line: string): ResticStatus {
  const [, done, bytes, unit, found, total, totalUnit] = backupStatus.exec(line) ?? [];
  if (done)
    return {
      bytes: bytesOf(bytes, unit),
      total_bytes: bytesOf(total, totalUnit),
      files: Number(done) + Number(found),
    };
  const [, counter, count] = /^(rchar|wchar): (\d+)/.exec(line) ?? [];
  if (counter) return counter === 'rchar' ? { readBytes: Number(count) } : { bytes: Number(count) };
  // A repository with compression also has the stored size.
  const [, added, addedUnit] = /^Added to the repo.*[ (]([\d.]+) (\w*B)/.exec(line) ?? [];
  return added ? { added_bytes: bytesOf(added, addedUnit) } : {};
}
