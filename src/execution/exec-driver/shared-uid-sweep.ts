/** Kills the processes that remain after an attempt that ran under the daemon's uid. */
import { readFile } from 'node:fs/promises';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  attemptVariable,
  environmentValues,
  listPids,
  readProcessTable,
  signalTogether,
} from '../../lib/system/process-table.ts';
import type { Attempt } from './attempt.ts';

/**
 * Maximum rounds of killing leftover processes. Each round catches those forked during the previous
 * one.
 */
const sweepRoundsMax = 50;
const pauseMs = 2;
/**
 * Within this time of an attempt's start, the kernel is assumed not to have cycled through all
 * pids.
 */
const pidsUniqueMs = 3000;

interface Request {
  readonly attempt: Attempt;
  readonly done: () => void;
  readonly fail: (error: unknown) => void;
  rounds: number;
}

/**
 * Kills the leftover processes of ended attempts that share a uid, identified by environment and
 * session. Attempts that end at the same time share one scan of the process table.
 */
export class SharedUidSweep {
  readonly #clock: Clock;
  #requests: Request[] = [];
  #isSweeping = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when none of the attempt's processes remain. */
  async sweep(attempt: Attempt): Promise<void> {
    const { promise, resolve: done, reject: fail } = Promise.withResolvers<void>();
    this.#requests.push({ attempt, done, fail, rounds: 0 });
    if (!this.#isSweeping) void this.#sweepAll();
    await promise;
  }

  /** Never rejects. Errors are passed to the individual requests. */
  async #sweepAll(): Promise<void> {
    this.#isSweeping = true;
    while (this.#requests.length > 0) {
      const requests = this.#requests.splice(0);
      const unfinished = await this.#round(requests).catch((error: unknown) => {
        for (const { fail } of requests) fail(error);
        return [];
      });
      this.#requests.push(...unfinished);
      if (unfinished.length > 0) await pause(this.#clock, pauseMs);
    }
    this.#isSweeping = false;
  }

  async #round(requests: Request[]): Promise<Request[]> {
    const pids = await this.#candidates(requests);
    const table = await readProcessTable(pids);
    const values = await environmentValues(pids, attemptVariable);
    return requests.filter((request) => {
      const { name, mainPid } = request.attempt;
      const left = table.filter(
        ({ pid, session, isZombie }) =>
          !isZombie && pid !== process.pid && (session === mainPid || values.get(pid) === name),
      );
      const leftPids = left.map(({ pid }) => pid);
      signalTogether(leftPids, 'SIGKILL');
      request.rounds += 1;
      if (left.length > 0 && request.rounds < sweepRoundsMax) return true;
      request.done();
      return false;
    });
  }

  /**
   * Returns the pids to examine. If all the attempts started recently, these are only the pids
   * allocated since then, which saves reading every other process.
   */
  async #candidates(requests: readonly Request[]): Promise<number[]> {
    const pids = await listPids();
    const load = await readFile('/proc/loadavg', 'latin1').catch(() => '');
    const last = Number(load.trim().split(' ')[4] ?? Number.NaN);
    const now = this.#clock.now();
    const firsts: number[] = [];
    for (const { attempt } of requests) {
      const isOld = now - attempt.startedMs > pidsUniqueMs;
      if (attempt.mainPid === undefined || isOld || !Number.isInteger(last)) return pids;
      firsts.push(attempt.mainPid);
    }
    const isSince = (pid: number, first: number) =>
      last >= first ? pid > first && pid <= last : pid > first || pid <= last;
    return pids.filter((pid) => firsts.some((first) => isSince(pid, first)));
  }
}
