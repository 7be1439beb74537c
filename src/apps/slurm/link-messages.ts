/** Control link messages for Slurm's commands. */
import { HostPath } from '../../domain/nodes/lending-rules.ts';
import { Type } from '../../lib/schema.ts';
import { AttemptRef, defineMessages } from '../../platform/link/model/define-messages.ts';

export const signalFields = {
  signal: Type.String({
    pattern: '^[A-Z0-9]{1,8}$',
    description: 'a number, or a name without SIG',
  }),
  target: Type.Enum(['steps', 'batch', 'full']),
};

/** The messages by type. */
export const slurmMessages = defineMessages({
  /** Signals processes in the sandbox of a job. */
  job_signal_request: { data: { ...AttemptRef, ...signalFields }, response: Type.Object({}) },

  /** Requests the home directory of the account that listens on an abstract socket of the node. */
  home_request: {
    data: { socket: Type.String({ pattern: '^muster-home-[0-9a-f]{64}$' }) },
    response: Type.Object({ path: HostPath }),
  },
});
