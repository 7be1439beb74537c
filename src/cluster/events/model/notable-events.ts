/** Filters and groups events for display. */

interface TypedEvent {
  readonly type: string;
  readonly task_id: string | null;
}

const routineTypes = new Set(['task.pending', 'task.queued', 'task.assigned', 'task.running']);

/**
 * Removes routine task transitions (pending, queued, assigned, running), unless one is the task's
 * latest event or returns a started task to the queue.
 * @param events Oldest first.
 */
export function notableEvents<Event extends TypedEvent>(
  events: readonly Event[],
): readonly Event[] {
  const started = new Set<string>();
  const last = new Map<string, Event>();
  const requeues = new Set<Event>();
  for (const event of events) {
    const { type, task_id: id } = event;
    if (id === null) continue;
    const isWaiting = type === 'task.queued' || type === 'task.pending';
    if (!isWaiting) started.add(id);
    else if (started.delete(id)) requeues.add(event);
    last.set(id, event);
  }
  return events.filter(
    (event) =>
      !routineTypes.has(event.type) || requeues.has(event) || last.get(event.task_id) === event,
  );
}

/** A run of consecutive identical events, represented by the newest. */
export interface FoldedEvent<Event> {
  readonly event: Event;
  readonly times: number;
}

interface NamedEvent extends TypedEvent {
  readonly task_name: string | null;
  readonly cause: string | null;
}

/**
 * Returns the notable events, with consecutive identical events of same-named tasks (such as a job
 * array) merged into one. Input and output are newest first.
 */
export function foldedEvents<Event extends NamedEvent>(
  events: readonly Event[],
): readonly FoldedEvent<Event>[] {
  const lines: { event: Event; times: number }[] = [];
  for (const event of notableEvents(events.toReversed()).toReversed()) {
    const last = lines.at(-1);
    const isSame =
      event.task_name !== null &&
      last?.event.task_name === event.task_name &&
      last.event.type === event.type &&
      last.event.cause === event.cause;
    if (isSame) last.times += 1;
    else lines.push({ event, times: 1 });
  }
  return lines;
}
