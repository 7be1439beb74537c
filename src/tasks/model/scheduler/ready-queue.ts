import { Heap } from '../../../lib/heap.ts';
import type { Demand } from '../placement/demand.ts';
import type { Wish } from './fleet.ts';

/** What the queue needs to know of a task. */
export interface ReadyTask {
  /** Grows with each task that is submitted: the lower, the longer it has waited. */
  readonly order: number;
  readonly priority: number;
  /** Who stands behind it: accounts share what there is. */
  readonly account: string;
  demand: Demand;
  /** Equal for tasks that ask for the same with the same priority; see `demandKey`. */
  demandKey: string;
  /** False once it was cancelled or removed while waiting: it is then dropped, at its turn at the latest. */
  readonly isReady: boolean;
}

/** Tasks of an account that ask for the same. */
interface Line<Task> {
  /** One object for all of them. */
  readonly demand: Demand;
  readonly demandKey: string;
  readonly tasks: Heap<Task>;
  /** Null: nobody waits in it. */
  place: Place<Task> | null;
}

/** Where a line stands among those of its account: where its first task does. */
interface Place<Task> extends Waiting {
  readonly line: Line<Task>;
  readonly task: Task;
  /** Has the line another place since? */
  isLeft: boolean;
  againMs: number;
}

/** A task that found no node when it was asked last. */
export interface Waiting extends Wish {
  /** What `choose` said: 0, to ask always. */
  readonly againMs: number;
}

/** Who decides about those that wait. */
export interface Decisions<Task, Node extends object> {
  /**
   * Finds a node for a task, or says until when it need not be asked unless `isWorthAsking` says so.
   * @param demand what the task asks for, as one object for all that wait in its line
   */
  choose(task: Task, demand: Demand): Node | number;
  assign(task: Task, node: Node): void;
  /** How much an account has now of what it is due; it only grows meanwhile. */
  shareOf(account: string): number;
  /** Must not touch much: it is called for all kinds of tasks that wait. */
  isWorthAsking(waiting: Waiting): boolean;
}

/** An account, with the first task that it could start. */
interface Turn<Task extends ReadyTask> {
  readonly lines: Lines<Task>;
  readonly place: Place<Task>;
  readonly task: Task;
  /** What the account has now. */
  readonly share: number;
}

/**
 * Tasks that wait for a node: by priority, then whose account has least, then by age. Tasks of an account
 * that ask for the same wait in one line, so that a pass over a full cluster costs one look per kind of task,
 * not one per task, and a task that does not fit never blocks those behind it.
 */
export class ReadyQueue<Task extends ReadyTask> {
  readonly #accounts = new Map<string, Lines<Task>>();

  push(task: Task): void {
    const lines = this.#accounts.get(task.account) ?? new Lines<Task>();
    this.#accounts.set(task.account, lines);
    lines.push(task);
  }

  /** A task that waited does so no more, and was not assigned. */
  left(task: Task): void {
    this.#accounts.get(task.account)?.left(task);
  }

  /** Assigns every task for which there is a node, in order. */
  assignAll<Node extends object>(by: Decisions<Task, Node>): void {
    const turns = new Heap<Turn<Task>>(isBefore);
    for (const [account, lines] of this.#accounts) {
      const place = lines.first(by);
      if (place) turns.push({ lines, place, task: place.task, share: by.shareOf(account) });
      else if (lines.isEmpty) this.#accounts.delete(account);
    }
    for (let turn = turns.pop(); turn !== undefined; turn = turns.pop()) {
      const { lines, place, task } = turn;
      const found = by.choose(task, place.line.demand);
      let { share } = turn;
      if (typeof found === 'number') lines.passOver(place, found);
      else {
        lines.take(place);
        by.assign(task, found);
        // What it was given counts at once: others may be before it now.
        share = by.shareOf(task.account);
      }
      const next = lines.next(by);
      if (next) turns.push({ lines, place: next, task: next.task, share });
    }
  }
}

/** Those of one account. They stay in order from pass to pass: only what is new is put in its place. */
class Lines<Task extends ReadyTask> {
  readonly #lines = new Map<string, Line<Task>>();
  /** In order. Some of them have another place since. */
  #sorted: Place<Task>[] = [];
  /** So many of them have had their turn in this pass. */
  #passed = 0;
  readonly #new = new Heap<Place<Task>>(
    (a, b) => isOlder(a.task, b.task),
    ({ isLeft }) => !isLeft,
  );
  /** Those that had their turn, and found no node. */
  #staying: Place<Task>[] = [];

  push(task: Task): void {
    let line = this.#lines.get(task.demandKey);
    if (line) {
      // Of the many that ask for the same, each would keep its own else.
      task.demand = line.demand;
      task.demandKey = line.demandKey;
    } else {
      const tasks = new Heap<Task>(
        (a, b) => a.order < b.order,
        (waiting) => waiting.isReady,
      );
      line = { demand: task.demand, demandKey: task.demandKey, tasks, place: null };
      this.#lines.set(task.demandKey, line);
    }
    line.tasks.push(task);
    if (line.tasks.peek() === task) this.#put(line, task);
  }

  get isEmpty(): boolean {
    return this.#lines.size === 0;
  }

  #put(line: Line<Task>, task: Task): void {
    if (line.place) line.place.isLeft = true;
    const { milliCpus, memoryBytes } = line.demand.resources;
    const { demand } = line;
    line.place = { line, task, isLeft: false, againMs: 0, milliCpus, memoryBytes, demand };
    this.#new.push(line.place);
  }

  left(task: Task): void {
    const place = this.#lines.get(task.demandKey)?.place;
    // The next in its line has to be asked.
    if (place?.task === task) place.againMs = 0;
  }

  /** Begins a pass. */
  first(by: Pick<Decisions<Task, object>, 'isWorthAsking'>): Place<Task> | undefined {
    // Those that had no turn: a defect ended the pass before.
    const left = this.#sorted.slice(this.#passed);
    this.#sorted = left.length === 0 ? this.#staying : [...this.#staying, ...left];
    this.#staying = [];
    this.#passed = 0;
    return this.next(by);
  }

  /** Whose turn it is. */
  next(by: Pick<Decisions<Task, object>, 'isWorthAsking'>): Place<Task> | undefined {
    for (;;) {
      const known = this.#sorted[this.#passed];
      const other = this.#new.peek();
      if (known?.isLeft) this.#passed += 1;
      else if (other?.isLeft) this.#new.pop();
      else {
        const isKnownFirst =
          other === undefined || (known !== undefined && isOlder(known.task, other.task));
        const place = isKnownFirst ? known : other;
        if (place === undefined) return undefined;
        if (place.againMs > 0 && !by.isWorthAsking(place)) this.passOver(place, place.againMs);
        else if (place.task.isReady) return place;
        else this.#renew(place);
      }
    }
  }

  /** It stays where it is until the next pass. */
  passOver(place: Place<Task>, againMs: number): void {
    place.againMs = againMs;
    if (this.#sorted[this.#passed] === place) this.#passed += 1;
    else this.#new.pop();
    this.#staying.push(place);
  }

  take(place: Place<Task>): void {
    place.line.tasks.pop();
    this.#renew(place);
  }

  /** The first task of the line is another, or none: empty lines are forgotten. */
  #renew({ line, task }: Place<Task>): void {
    if (line.place) line.place.isLeft = true;
    line.place = null;
    for (let head = line.tasks.peek(); head !== undefined; head = line.tasks.peek()) {
      if (head.isReady) return this.#put(line, head);
      line.tasks.pop();
    }
    this.#lines.delete(task.demandKey);
  }
}

function isBefore<Task extends ReadyTask>(a: Turn<Task>, b: Turn<Task>): boolean {
  const isEqual = a.task.priority === b.task.priority && a.share !== b.share;
  return isEqual ? a.share < b.share : isOlder(a.task, b.task);
}

/** Of one account. */
function isOlder(a: ReadyTask, b: ReadyTask): boolean {
  return a.priority === b.priority ? a.order < b.order : a.priority > b.priority;
}
