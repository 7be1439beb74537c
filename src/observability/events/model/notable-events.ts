interface ToldEvent {
  readonly type: string;
  readonly task_id: string | null;
}

const steps = new Set(['task.pending', 'task.queued', 'task.assigned', 'task.running']);

/**
 * Events without the steps that every task takes: of these only the last is news, as long as nothing came
 * of it. That one waits again after it had begun is no such step.
 * @param events the oldest first
 */
export function tellingEvents<Event extends ToldEvent>(events: readonly Event[]): readonly Event[] {
  const begun = new Set<string>();
  const last = new Map<string, Event>();
  const again = new Set<Event>();
  for (const event of events) {
    const { type, task_id: id } = event;
    if (id === null) continue;
    const isWaiting = type === 'task.queued' || type === 'task.pending';
    if (!isWaiting) begun.add(id);
    else if (begun.delete(id)) again.add(event);
    last.set(id, event);
  }
  return events.filter(
    (event) =>
      !steps.has(event.type) || again.has(event) || last.get(event.task_id ?? '') === event,
  );
}

/** The same thing that happened several times in a row, by its newest event. */
export interface FoldedEvent<Event> {
  readonly event: Event;
  readonly times: number;
}

interface NamedEvent extends ToldEvent {
  readonly task_name: string | null;
  readonly cause: string | null;
}

/** Events, the newest first: what is worth telling. What the tasks of a group do together is one line. */
export function foldedEvents<Event extends NamedEvent>(
  events: readonly Event[],
): readonly FoldedEvent<Event>[] {
  const lines: { event: Event; times: number }[] = [];
  for (const event of tellingEvents(events.toReversed()).toReversed()) {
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
