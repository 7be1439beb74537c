/** Validates the spec of a batch in a share. Admission checks its directories as the coordinator's mounts. */
import type { ControllerAddress } from '../../../domain/cluster/join-messages.ts';
import { isPattern } from '../../../domain/tasks/share-batch.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { isLoopback, splitHostPort } from '../../../lib/ip-address.ts';
import { hasPlaceholder, parseScript } from '../arrays/model/placeholders.ts';

/** The fields that a batch cannot have, each with its name on the command line. */
const excludedFields = {
  sync: '--sync',
  task_inputs: '--input TASK:PATH',
  terminal: '--tty',
  nodes: '--nodes',
  copy_of: 'the settings of a service',
} as const satisfies Partial<Record<keyof TaskSpec, string>>;

/** Returns the first violation, as the checks of `checkSpec` do. */
export function checkShareBatch(spec: TaskSpec): { field: string; details: string } | undefined {
  const details = spec.share_batch && problemOf(spec, spec.share_batch);
  return details === undefined ? undefined : { field: 'share_batch', details };
}

/** A coordinator has its own loopback interface. Throws UNSATISFIABLE, unless the spec accepts that. */
export function checkCanReachController(spec: TaskSpec, address: ControllerAddress): void {
  if (spec.share_batch === undefined || spec.queue_if_unsatisfiable) return;
  const all = [address.https, ...(address.other_https ?? [])];
  if (!all.every((it) => isLoopback(splitHostPort(it)?.host ?? ''))) return;
  throw new MusterError('UNSATISFIABLE', 'a batch in a share cannot reach this controller', {
    details: `the sandbox of the batch needs an address other than loopback, and the controller has only ${all.join(', ')}`,
    suggestion: 'restart the controller with a network address in --bind, or without that flag',
  });
}

function problemOf(spec: TaskSpec, batch: NonNullable<TaskSpec['share_batch']>) {
  const { command } = spec;
  const excluded = Object.entries(excludedFields).find(([field]) => Reflect.get(spec, field));
  if (excluded) return `a batch in a share cannot use ${excluded[1]}`;
  if (spec.lifetime === 'service' || spec.stdin === 'stream')
    return 'a batch in a share cannot be a service, or read standard input';
  if (batch.shell && (command.length !== 3 || command[1] !== '-c'))
    return 'shell requires a command such as ["sh", "-c", "wc -c {}"]';
  // Every writer of the share can choose the names.
  if (batch.shell ? parseScript(command[2] ?? '').isCode : hasPlaceholder(command[0] ?? ''))
    return 'the command starts with a placeholder, and would run the names of files as code; start it with a program';
  if (batch.lists[0]?.linked) return 'the first list cannot be linked';
  const patterns = batch.lists.flatMap(({ words }) => words).filter(isPattern);
  const outside = patterns.find((pattern) => /^\/|(^|\/)\.\.(\/|$)/.test(pattern));
  return outside && `the pattern ${JSON.stringify(outside)} must be inside the batch’s directory`;
}
