/** Gives a Slurm job its account, its commands and its token, and writes the reason when it is stopped. */

import { accessOf } from '../../core/worker/node/attempt-access.ts';
import type { AttemptHook } from '../../core/worker/node/attempt-hook.ts';
import { hasRole } from '../../domain/roles.ts';
import type { Assignment } from '../../domain/tasks/assignment.ts';
import type { Driver } from '../../execution/ports.ts';
import { compactScript } from '../../lib/command-text.ts';
import { printable } from '../../lib/printable.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import { definedVariables } from './model/allocation.ts';
import { causeText, enterTimeoutMs } from './model/job.ts';
import { stepOptionVariables } from './model/options.ts';
import apptainerScript from './scripts/apptainer.sh' with { type: 'text' };
import jobScript from './scripts/job.sh' with { type: 'text' };
import redirectScript from './scripts/redirect.sh' with { type: 'text' };
import signalScript from './scripts/signal.sh' with { type: 'text' };
import srunScript from './scripts/srun.sh' with { type: 'text' };
import stoppingScript from './scripts/stopping.sh' with { type: 'text' };
import tasksScript from './scripts/tasks.sh' with { type: 'text' };

interface Deps {
  readonly driver: Pick<Driver, 'check'>;
  readonly machineMode: { isLent(): boolean };
}

const isJob = ({ spec }: Assignment) => spec.env?.['MUSTER_SLURM_SCRIPT'] !== undefined;

export const jobScripts = {
  MUSTER_SLURM_APPTAINER: compactScript(apptainerScript),
  MUSTER_SLURM_JOB: compactScript(jobScript),
  MUSTER_SLURM_REDIRECT: compactScript(redirectScript),
  MUSTER_SLURM_SIGNAL: compactScript(signalScript),
  MUSTER_SLURM_SRUN: stepOptionVariables() + compactScript(srunScript + tasksScript),
};

export function slurmHook(
  context: Pick<NodeContext, 'identity' | 'membership'>,
  { driver, machineMode }: Deps,
): AttemptHook {
  return {
    name: 'slurm',
    async prepare({ assignment }) {
      if (!isJob(assignment)) return undefined;
      const { spec, interruption, rendezvous, role = 'submitter' } = assignment;
      const { SLURM_JOB_USER: name = 'muster', HOME: home = '/work' } = spec.env ?? {};
      const isManaged = !machineMode.isLent();
      return {
        login: { name, home, isTrusted: isManaged && hasRole(role, 'admin') },
        hasProgram: true,
        env: definedVariables({
          ...jobScripts,
          MUSTER_SLURM_API: isManaged ? JSON.stringify(accessOf(context, assignment)) : undefined,
          MUSTER_SLURM_INTERRUPTION: interruption && printable(interruption),
          MUSTER_SLURM_RANK: rendezvous?.rank ?? 0,
          MUSTER_SLURM_NODES: rendezvous?.names.join(),
          MUSTER_SLURM_ADDRESSES: rendezvous?.addresses.join(),
          MUSTER_SLURM_PORT: rendezvous?.port,
          MUSTER_SLURM_INTERFACE: rendezvous?.interface,
        }),
      };
    },
    stopping({ assignment }, ending) {
      if (!isJob(assignment)) return undefined;
      const { taskId, attempt, rendezvous } = assignment;
      // When another node stops first, the first node sees only a cancellation.
      const isSilent = rendezvous?.rank && ['cancelled', 'preempted'].includes(ending.status);
      const command = [
        '/bin/sh',
        '-c',
        stoppingScript,
        'sh',
        ...(isSilent ? [] : [causeText(ending)]),
      ];
      return driver.check({ taskId, attempt }, command, enterTimeoutMs);
    },
  };
}
