/** Builds the spans of a finished task from its records. */

import { type AttemptSpan, attemptSpanId } from '../../../domain/tasks/origin.ts';
import { type AttemptRecord, causeOf, type TaskRecord } from '../../../domain/tasks/records.ts';
import type { Span } from '../../../lib/telemetry.ts';

/**
 * Returns the `task` span and its descendants, or nothing if the task is not traced. All times are from
 * the controller's clock. The command is omitted, because it can contain secrets.
 */
export function taskSpans(
  task: TaskRecord,
  attempts: readonly AttemptRecord[],
  nodeNameOf: (nodeId: string) => string,
): readonly Span[] {
  const { span: context, parent, requestId } = task.origin ?? {};
  const { id, state, spec, createdAt, endedAt, outcome } = task;
  if (context === undefined || endedAt === null) return [];
  const spans: Span[] = [
    {
      name: 'task',
      context,
      parentSpanId: parent?.spanId,
      startedAt: createdAt,
      endedAt,
      attributes: {
        'muster.task.id': id,
        'muster.task.state': state,
        'muster.task.owner': task.owner,
        ...(spec.name !== undefined && { 'muster.task.name': spec.name }),
        ...(requestId !== undefined && { 'muster.request.id': requestId }),
        ...(outcome?.reused_from && { 'muster.task.reused_from': outcome.reused_from.task_id }),
      },
      ...((state === 'failed' || state === 'timeout') && { error: causeOf(task) ?? state }),
    },
  ];
  if (outcome?.reused_from) return spans;
  const add = (attempt: number, kind: AttemptSpan, part: Part) => {
    const isTransfer = kind !== 'attempt' && kind !== 'queued';
    spans.push({
      ...part,
      name: spanNames[kind],
      context: { ...context, spanId: attemptSpanId(context, attempt, kind) },
      parentSpanId: isTransfer ? attemptSpanId(context, attempt, 'attempt') : context.spanId,
      attributes: { 'muster.task.id': id, 'muster.attempt.number': attempt, ...part.attributes },
    });
  };
  let waitingSince = createdAt;
  for (const [index, record] of attempts.entries()) {
    // If earlier attempts were pruned from the history, the start of the wait is unknown.
    if (index > 0 || record.attempt === 1)
      add(record.attempt, 'queued', { startedAt: waitingSince, endedAt: record.assignedAt });
    add(record.attempt, 'attempt', attemptPart(record, nodeNameOf(record.nodeId)));
    for (const [kind, part] of transferParts(record)) add(record.attempt, kind, part);
    waitingSince = record.endedAt;
  }
  // The task was cancelled while it was waiting.
  if (endedAt > waitingSince) add(task.attempt + 1, 'queued', { startedAt: waitingSince, endedAt });
  return spans;
}

const spanNames: Readonly<Record<AttemptSpan, string>> = {
  queued: 'queued',
  attempt: 'attempt',
  inputs: 'download inputs',
  image: 'pull image',
  outputs: 'upload outputs',
};

type Part = Pick<Span, 'startedAt' | 'endedAt' | 'error'> & Partial<Pick<Span, 'attributes'>>;

function attemptPart(
  { state, reason, assignedAt, endedAt, outcome }: AttemptRecord,
  node: string,
): Part {
  const exitCode = outcome?.exit_code ?? null;
  return {
    startedAt: assignedAt,
    endedAt,
    attributes: {
      'muster.attempt.state': state,
      'muster.node.name': node,
      ...(exitCode !== null && { 'process.exit.code': exitCode }),
    },
    ...(state !== 'completed' && state !== 'cancelled' && { error: reason ?? state }),
  };
}

/**
 * A node reports only durations, because its clock may be wrong. The downloads are placed at the start of
 * the attempt and the upload at its end, and none extends beyond the attempt.
 */
function* transferParts({
  assignedAt,
  endedAt,
  outcome,
}: AttemptRecord): Generator<[AttemptSpan, Part]> {
  let position = assignedAt;
  for (const kind of ['inputs', 'image', 'outputs'] as const) {
    const transfer = outcome?.transfers?.[kind];
    if (transfer === undefined) continue;
    const { ms, size_bytes: sizeBytes } = transfer;
    const startedAt = kind === 'outputs' ? Math.max(position, endedAt - ms) : position;
    position = Math.min(endedAt, startedAt + ms);
    const attributes = sizeBytes === undefined ? {} : { 'muster.transfer.size_bytes': sizeBytes };
    yield [kind, { startedAt, endedAt: position, attributes }];
  }
}
