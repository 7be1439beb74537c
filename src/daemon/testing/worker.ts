import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { Readable } from 'node:stream';
import { Notifier } from '../../lib/notifier.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import {
  type DataOf,
  type LinkMessage,
  linkVersion,
  type OutgoingMessage,
} from '../../platform/link/model/messages.ts';
import type { AttemptOutcome } from '../../tasks/model/outcome.ts';
import type { TestCluster, TestMember } from './cluster.ts';

export const registration: DataOf<'register'> = {
  link_version: linkVersion,
  device_info: {
    hostname: 'h',
    platform: 'linux',
    architecture: 'x64',
    role: 'worker',
    version: '1',
  },
  hardware_specs: {
    cpu_cores: 4,
    memory_total: 2 ** 32,
    disk_space: 2 ** 40,
    network_interfaces: [],
    gpus: [],
  },
  capabilities: [],
  drivers: ['exec'],
  isolation_levels: [0, 1, 2],
  attempts: [],
  heartbeat_ms: 5000,
  addresses: [],
  https_port: 7443,
};

let sessions = 0;

/** A worker as the test plays it: its link is the queue itself, its HTTPS calls are real. */
export class TestWorker {
  readonly http: TestClient;
  readonly #cluster: TestCluster;
  readonly #member: TestMember;
  readonly #sent: OutgoingMessage[] = [];
  readonly #changes = new Notifier();
  readonly #registration: DataOf<'register'>;
  #session = 0;

  constructor(
    cluster: TestCluster,
    member: TestMember,
    differences: Partial<DataOf<'register'>> = {},
  ) {
    this.#cluster = cluster;
    this.#member = member;
    this.#registration = { ...registration, ...differences };
    this.http = new TestClient(cluster.door, member.credentials);
    this.connect();
  }

  connect(attempts: DataOf<'register'>['attempts'] = []): void {
    this.#session = ++sessions;
    const send = (draft: OutgoingMessage) => {
      this.#sent.push(draft);
      this.#changes.notify();
    };
    const session = { id: this.#session, address: '127.0.0.1', send, close: () => undefined };
    const { nodeId } = this.#member;
    assert.ok(this.#cluster.queue.register(nodeId, session, { ...this.#registration, attempts }));
  }

  disconnect(): void {
    this.#cluster.queue.disconnect(this.#member.nodeId, this.#session);
  }

  /** The next message of this kind that the controller sent. */
  async next<Kind extends OutgoingMessage['message_type']>(kind: Kind) {
    for (;;) {
      const changed = this.#changes.next();
      const at = this.#sent.findIndex((draft) => draft.message_type === kind);
      const [found] = at < 0 ? [] : this.#sent.splice(at, 1);
      // It was found by its kind.
      if (found) return found as Extract<OutgoingMessage, { message_type: Kind }>;
      await changed;
    }
  }

  /**
   * Answers the next request for output with the same piece again and again. Resolves when it is cut off.
   */
  async sendWithoutEnd(kind: 'log_request' | 'node_log_request', piece: string): Promise<void> {
    const { data } = await this.next(kind);
    const body = Readable.from(
      (function* () {
        for (;;) yield piece;
      })(),
    );
    const answer = this.http.call('POST', `/internal/streams/${data.stream_id}`, { body });
    await answer.catch(() => undefined);
  }

  /** Tells how the machine is doing. */
  measured(data: DataOf<'metrics'>): void {
    this.#say({ message_type: 'metrics', data });
  }

  /** Takes the next task and says that it runs. */
  async run(): Promise<{ readonly task_id: string; readonly attempt: number }> {
    // On a busy machine its last word may be long ago, and who is silent gets no task.
    const data = { system_metrics: {}, status: 'online', active_tasks: 0, last_activity: null };
    this.#say({ message_type: 'heartbeat', data } as OutgoingMessage);
    const { task_id, attempt } = (await this.next('task_assign')).data.task;
    this.#say({ message_type: 'task_accepted', data: { task_id, attempt } });
    this.#say({
      message_type: 'task_progress',
      data: { task_id, attempt, started_at: Date.now() },
    });
    return { task_id, attempt };
  }

  end(
    key: { readonly task_id: string; readonly attempt: number },
    outcome: Partial<AttemptOutcome> = {},
    status: DataOf<'task_result'>['status'] = 'completed',
  ): void {
    const result = { exit_code: 0, execution_ms: 5, ...outcome };
    this.#say({
      message_type: 'task_result',
      data: { ...key, status, execution_time: 0.005, result },
    });
  }

  /** Answers the next question of this kind. */
  async answer(
    kind: 'retained_list_request' | 'memory_access_request',
    result: unknown,
  ): Promise<object> {
    const { message_id: id = '', data } = await this.next(kind);
    this.#say({ message_type: 'ack', data: { original_message_id: id, result } });
    return data;
  }

  #say(draft: OutgoingMessage): void {
    const envelope = {
      sender_id: this.#member.nodeId,
      target_id: this.#cluster.controller.id,
      message_id: randomUUID(),
      timestamp: '',
    };
    // A draft with its envelope is a message.
    const message = { ...envelope, ...draft } as LinkMessage;
    const { queue } = this.#cluster;
    if (queue.links.answered(this.#member.nodeId, message)) return;
    queue.message(this.#member.nodeId, this.#session, message);
  }
}

/** What comes with the result of an attempt that wrote this. */
export function outputTail(text: string, sizeBytes = Buffer.byteLength(text)) {
  return { size_bytes: sizeBytes, tail_base64: Buffer.from(text).toString('base64') };
}
