/**
 * A continuous stream of tasks with inputs, outputs and secrets, and checks that none is lost or completed
 * twice.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import type { TaskView } from '../../../src/core/tasks/api/tasks.ts';
import type { TaskSpec } from '../../../src/domain/tasks/spec.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from './muster-node.ts';

const submitIntervalMs = 400;
/** The stream pauses at this many unfinished tasks, so that a slow machine builds no backlog. */
const unfinishedMax = 12;

/** Each attempt records its start in a ledger on the host, which no power cut affects. */
const script = `
  echo "$MUSTER_TASK $MUSTER_ATTEMPT_NUMBER" >>"$1"
  sleep 0.3
  echo "$2 $WORD attempt $MUSTER_ATTEMPT_NUMBER"
  echo "$(cat input) attempt $MUSTER_ATTEMPT_NUMBER" >output`;

/** Times are from `performance.now()`. */
interface Submission {
  readonly name: string;
  readonly sentMs: number;
  /** The value of the secret that the task must see. */
  readonly word: string;
  acknowledged?: { readonly id: string; readonly atMs: number };
  /** The task as the API first reported it after it had ended. */
  ended?: { readonly task: TaskView; readonly atMs: number };
}

/** Submits tasks through one node, which must stay up. */
export class TaskStream {
  readonly #node: MusterNode;
  readonly #ledger: string;
  readonly #submissions: Submission[] = [];
  readonly #pending: Promise<void>[] = [];
  #word = '';
  #loop: Promise<void> | null = null;
  #isStopped = false;

  /** @param directory A directory that every task can write to. */
  constructor(node: MusterNode, directory: string) {
    this.#node = node;
    this.#ledger = join(directory, 'ledger');
    // Attempts run under different UIDs.
    writeFileSync(this.#ledger, '');
    chmodSync(this.#ledger, 0o666);
  }

  /** Stores a new secret, which all later tasks use. The first call starts the stream. */
  async useSecret(word: string): Promise<void> {
    await until(`the secret ${word} is stored`, async () => {
      const { exitCode } = await this.#node.muster(['secrets', 'set', word], { stdin: word });
      return exitCode === 0;
    });
    this.#word = word;
    this.#loop ??= this.#run();
  }

  /**
   * Waits until a task that was submitted after `sinceMs` has ended. Returns the time from
   * `sinceMs` to the first acknowledgement and to the first result of such a task.
   */
  async untilProgress(sinceMs: number): Promise<{ acceptedMs: number; completedMs: number }> {
    const later = () => this.#submissions.filter(({ sentMs }) => sentMs > sinceMs);
    // The stream may be paused, if all of its unfinished tasks were on the machine that failed.
    this.#submit();
    await until('a new task has ended', () => later().some(({ ended }) => ended));
    const first = (event: 'acknowledged' | 'ended') =>
      Math.min(...later().flatMap((each) => each[event]?.atMs ?? [])) - sinceMs;
    return { acceptedMs: first('acknowledged'), completedMs: first('ended') };
  }

  /** Stops submitting, and waits until all tasks have ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loop;
    await Promise.all(this.#pending);
  }

  /** Asserts that every task was stored once and completed once. Returns the number of tasks. */
  async verify(): Promise<number> {
    const client = await this.#node.client();
    const stored = await until('the tasks are listed', () => client.all('GET /tasks'));
    assert.deepEqual(
      stored.flatMap(({ name, id }) => (name?.startsWith('stream-') ? `${name} ${id}` : [])).sort(),
      this.#submissions.map(({ name, acknowledged }) => `${name} ${acknowledged?.id}`).sort(),
    );
    const starts = readFileSync(this.#ledger, 'utf8').trimEnd().split('\n');
    for (const submission of this.#submissions) await this.#verifyTask(submission, starts);
    return this.#submissions.length;
  }

  async #verifyTask({ name, word, ended }: Submission, starts: readonly string[]): Promise<void> {
    assert.ok(ended, `${name} has not ended`);
    const client = await this.#node.client();
    const { id, attempt } = ended.task;
    const task = await until(`${name} is read`, () => this.#node.task(id));
    const description = `${name} ${id}: ${task.reason} ${JSON.stringify(task.attempts)}`;
    assert.deepEqual([task.state, task.attempt], ['completed', attempt], description);
    const results = task.attempts?.filter(({ state }) => state !== 'lost' && state !== 'rejected');
    assert.equal(results?.length, 1, description);
    const started = starts.filter((line) => line.startsWith(id)).map((line) => line.split(' ')[1]);
    assert.equal(new Set(started).size, started.length, `an attempt started twice: ${description}`);
    assert.equal(Math.max(...started.map(Number)), attempt, description);
    const stdout = await until(`the log of ${name} is read`, async () =>
      text(await client.readLog(id, { stream: 'stdout' })),
    );
    assert.equal(stdout, `${name} ${word} attempt ${attempt}\n`, description);
    const output = await until(`the output of ${name} is read`, async () =>
      text(await client.readOutput(id, 'output')),
    );
    assert.equal(output, `input of ${name} attempt ${attempt}\n`, description);
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      if (this.#submissions.filter(({ ended }) => !ended).length < unfinishedMax) this.#submit();
      await delay(submitIntervalMs);
    }
  }

  #submit(): void {
    const name = `stream-${this.#submissions.length}`;
    const submission = { name, sentMs: performance.now(), word: this.#word };
    this.#submissions.push(submission);
    const done = this.#follow(submission);
    // `stop` reports the failure.
    done.catch(() => {});
    this.#pending.push(done);
  }

  async #follow(submission: Submission): Promise<void> {
    const { name, word } = submission;
    const client = await this.#node.client();
    const spec: TaskSpec = {
      name,
      command: ['sh', '-c', script, 'sh', this.#ledger, name],
      // A sandbox would hide the ledger.
      isolation: 'limits',
      resources: { cpus: 0.05, memory_bytes: 32 << 20 },
      secrets: { [word]: 'WORD' },
      inputs: [await this.#upload(`input of ${name}`)],
      outputs: ['output'],
    };
    const { id } = await until(`${name} is acknowledged`, () =>
      client.submitTask(spec, { idempotencyKey: name }),
    );
    submission.acknowledged = { id, atMs: performance.now() };
    const task = await until(`${name} has ended`, async () => {
      const current = await client.waitTask(id, 1000);
      return current.ended_at !== null && current;
    });
    submission.ended = { task, atMs: performance.now() };
  }

  async #upload(content: string) {
    const bytes = Buffer.from(content);
    const sha256 = createHash('sha256').update(bytes).digest('hex');
    await until('an input is uploaded', async () => {
      await (await this.#node.client()).putBlob(sha256, bytes.length, Readable.from([bytes]));
      return true;
    });
    return { path: 'input', sha256, size_bytes: bytes.length };
  }
}
