/** Records the GPU use of attempts, enforces their reservations, and explains failures that concern a GPU. */

import type { WorkerDriver } from '../../../../execution/ports.ts';
import { errorText } from '../../../../lib/errors.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import type { MetricsSampler } from '../../../nodes/inventory/node/metrics-sampler.ts';
import { gpuFailureOf, lacksGpuMemory } from '../../model/gpu-failure.ts';
import { GpuGuard } from '../../model/gpu-guard.ts';
import type { AttemptHook, LiveAttempt } from '../attempt-hook.ts';
import { type AttemptReport, withReason } from '../attempt-report.ts';

/** A neighbour that has just taken the memory appears only in one of this many next samples. */
const lateSamples = 2;

export interface GpuHookDeps {
  readonly log: Log;
  readonly driver: Pick<WorkerDriver, 'signal'>;
  readonly sampler: Pick<MetricsSampler, 'onSample' | 'hurry' | 'nextSample'>;
}

export function gpusHook({ log, driver, sampler }: GpuHookDeps): AttemptHook {
  const guard = new GpuGuard();
  /** The number of each tracked attempt, by task id. */
  const attempts = new Map<string, number>();

  sampler.onSample(({ gpus = [] }) => {
    for (const taskId of guard.record(gpus)) {
      const key = { taskId, attempt: attempts.get(taskId) ?? 0 };
      log.info('stopping an attempt that holds reserved GPU memory', key);
      driver.signal(key, 'SIGKILL').catch((error: unknown) => {
        log.warn('the attempt could not be stopped', { ...key, problem: errorText(error) });
      });
    }
    if (guard.needsSamples) sampler.hurry();
  });

  function track({ assignment, ended }: LiveAttempt): void {
    const { taskId, attempt, gpus = [] } = assignment;
    if (gpus.length === 0) return;
    guard.add(assignment);
    attempts.set(taskId, attempt);
    if (guard.needsSamples) sampler.hurry();
    void ended.then(() => {
      if (attempts.get(taskId) !== attempt) return;
      attempts.delete(taskId);
      guard.remove(taskId);
    });
  }

  return {
    name: 'gpus',
    launched: track,
    started: track,
    async exited({ assignment, exit, isUnfinished }, report) {
      const hasFailed = exit.exitCode !== 0 && !isUnfinished && !exit.interrupted;
      const isUnexplained = hasFailed && report.outcome.reason_code === undefined;
      if (!isUnexplained && !assignment.gpus?.length) return report;
      const output = isUnexplained ? outputOf(report) : '';
      if (assignment.spec.resources?.gpu_memory_bytes && lacksGpuMemory(output))
        for (let count = 0; count < lateSamples; count++) await sampler.nextSample();
      const verdict = guard.remove(assignment.taskId);
      const usage = { ...report.outcome.usage, ...verdict.usage };
      const measured = { ...report, outcome: { ...report.outcome, usage } };
      const failure = isUnexplained ? gpuFailureOf(assignment, verdict, output) : undefined;
      if (failure === undefined) return measured;
      const { reason, code } = failure;
      if (report.failure !== undefined && !verdict.isStopped && !code) return measured;
      const { outcome } = withReason(measured, reason);
      return {
        ...measured,
        failure: reason,
        outcome: { ...outcome, ...(code && { reason_code: code }) },
      };
    },
  };
}

function outputOf({ outcome: { stdout, stderr } }: AttemptReport): string {
  return [stdout, stderr].map((tail) => Buffer.from(tail?.tail_base64 ?? '', 'base64')).join('\n');
}
