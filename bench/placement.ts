import { makeTaskId } from '../src/lib/ids.ts';
import type { OutgoingMessage } from '../src/platform/link/model/messages.ts';
import { Dispatcher } from '../src/tasks/model/scheduler/dispatcher.ts';
import type { TaskSpec } from '../src/tasks/model/spec.ts';
import { defaultTiming } from '../src/tasks/model/timing.ts';
import { message, newRecord, registration, success } from '../src/tasks/testing/cluster.ts';

const waitingMax = 100_000;
/** Each machine runs so many tasks at once. */
const cpus = 4;
const ends = 500;
/** So many tasks end between two decisions, however many nodes there are. */
const endsAtOnce = 100;

/**
 * How fast the controller decides where tasks go, in CPU time of its own thread: placements/s while 100,000
 * wait, and how long it takes when one task ends and thousands of kinds wait for it on 1,000 full nodes.
 */
export async function run(): Promise<void> {
  for (const kinds of [1, 8]) {
    for (const nodes of [100, 1000, 10_000]) {
      const { atFirst, asTasksEnd } = placementsPerSecond(nodes, kinds);
      const filled = nodes < 10_000 ? '' : `; ${shown(atFirst)} while all are filled in one turn`;
      const waiting = `${nodes} nodes, tasks of ${kinds} kinds waiting`;
      console.log(`${waiting}: ${shown(asTasksEnd)} placements/s${filled}`);
    }
  }
  for (const kinds of [1000, 5000]) {
    const sizes = oneEndsMs(kinds, (at) => ({
      resources: { cpus: 1 + (at % 2), memory_bytes: (1 + (at % kinds)) * 2 ** 19 },
    }));
    // Each names another place, and most of these are full.
    const places = oneEndsMs(kinds, (at) => ({
      requirements: { node: `n${at % 1000} -spare${at % kinds}` },
    }));
    const figures = `${sizes.toFixed(2)} ms on average, ${places.toFixed(2)} ms when they name places`;
    console.log(`one task ends, ${kinds} kinds wait on 1000 full nodes: ${figures}`);
  }
}

/** Empty nodes are filled; then tasks end, and what waits takes their places, until each had one. */
function placementsPerSecond(nodes: number, kinds: number) {
  const cluster = new Cluster();
  cluster.submit(waitingMax, (at) => ({ resources: { memory_bytes: (1 + (at % kinds)) << 20 } }));
  cluster.decide();
  cluster.join(nodes);
  const fillMs = cpuMsOf(() => cluster.decide());
  const filled = cluster.running.length;
  let placed = filled;
  let tookMs = 0;
  while (placed < waitingMax) {
    for (const task of cluster.running.splice(0, endsAtOnce)) cluster.end(task);
    placed -= cluster.running.length;
    tookMs += cpuMsOf(() => cluster.decide());
    placed += cluster.running.length;
  }
  return { atFirst: filled / (fillMs / 1000), asTasksEnd: (placed - filled) / (tookMs / 1000) };
}

const shown = (perSecond: number) => Math.round(perSecond).toLocaleString('en');

/** From the news of an end until the controller has decided who gets the place. */
function oneEndsMs(kinds: number, specOf: (at: number) => Partial<TaskSpec>): number {
  const cluster = new Cluster();
  cluster.join(1000);
  cluster.submit(1000 * cpus, () => ({}));
  cluster.decide();
  cluster.submit(kinds * 2, specOf);
  // They have waited for long: a place is kept for one of them.
  cluster.nowMs += 60_000;
  cluster.decide();
  const tookMs = cpuMsOf(() => {
    for (const task of cluster.running.splice(0, ends)) {
      cluster.end(task);
      cluster.decide();
    }
  });
  return tookMs / ends;
}

interface Running {
  readonly id: string;
  readonly attempt: number;
  readonly nodeId: string;
}

/** The controller's machine, with nodes that do at once what they are told. */
class Cluster {
  readonly #dispatcher = new Dispatcher({ ...defaultTiming, silentMs: 1e9, leaseMs: 1e9 });
  readonly running: Running[] = [];
  nowMs = 10_000;
  #count = 0;

  join(nodes: number): void {
    const data = registration({ cpus });
    for (let at = 0; at < nodes; at++) {
      const nodeId = `n${at}`;
      this.#handle({ type: 'member', member: { id: nodeId, name: nodeId, draining: false } });
      this.#handle({ type: 'register', nodeId, session: 1, data });
    }
  }

  submit(count: number, specOf: (at: number) => Partial<TaskSpec>): void {
    const tasks = Array.from({ length: count }, (_, at) => {
      this.#count += 1;
      return newRecord(makeTaskId(this.nowMs, this.#count, 0), specOf(at));
    });
    this.#handle({ type: 'submit', tasks });
  }

  end({ id, attempt, nodeId }: Running): void {
    const data = { task_id: id, attempt, status: 'completed', execution_time: 1, result: success };
    const draft = { message_type: 'task_result', message_id: `${id}/${attempt}/result`, data };
    // The fields are those of a result.
    this.#handle({
      type: 'message',
      nodeId,
      session: 1,
      message: message(draft as OutgoingMessage),
    });
  }

  decide(): void {
    for (const { nodeId, draft } of this.#dispatcher.drain(this.#at).sends) {
      if (draft.message_type !== 'task_assign') continue;
      const { task_id: id, attempt } = draft.data.task;
      this.running.push({ id, attempt, nodeId });
    }
  }

  #handle(input: Parameters<Dispatcher['handle']>[1]): void {
    this.#dispatcher.handle(this.#at, input);
  }

  get #at() {
    return { nowMs: this.nowMs, wallMs: this.nowMs };
  }
}

function cpuMsOf(work: () => void): number {
  const before = process.threadCpuUsage();
  work();
  const { user, system } = process.threadCpuUsage(before);
  return (user + system) / 1000;
}

if (import.meta.main) await run();
