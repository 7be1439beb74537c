/** A scripted worker for controller tests. */

import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { Readable } from 'node:stream';
import { features } from '../../core/scheduler/placement/demand.ts';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import type { TaggedImage } from '../../execution/ports.ts';
import { Notifier } from '../../lib/notifier.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import {
  type DataOf,
  type LinkMessage,
  linkVersion,
  type OutgoingMessage,
} from '../../platform/link/model/messages.ts';
import type { JoinedNode, TestCluster } from './cluster.ts';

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
  policy: {
    min_role: 'submitter',
    host_network: 'permitted',
    allow_unisolated: false,
    network_features: ['outbound', 'ports'],
  },
  attempts: [],
  heartbeat_ms: 5000,
  addresses: [],
  https_port: 7443,
};

/** The registration of a worker on which services and Compose projects can be placed. */
export const forServices: Partial<DataOf<'register'>> = {
  features: [...features],
  policy: {
    min_role: 'submitter',
    host_network: 'permitted',
    allow_unisolated: false,
    network_features: ['outbound', 'ports', 'projects'],
  },
};

let sessions = 0;

/**
 * A fake worker. It passes its control link messages directly to the node directory, but makes
 * real HTTPS requests.
 */
export class TestWorker {
  readonly http: TestClient;
  /** The image that this worker has under every tag. */
  taggedImage: TaggedImage | null = null;
  /** The symbolic links on this worker, with their targets. */
  readonly links = new Map<string, string>();
  readonly #cluster: TestCluster;
  readonly #joined: JoinedNode;
  readonly #sent: OutgoingMessage[] = [];
  readonly #changes = new Notifier();
  readonly #registration: DataOf<'register'>;
  #session = 0;

  constructor(
    cluster: TestCluster,
    joined: JoinedNode,
    overrides: Partial<DataOf<'register'>> = {},
  ) {
    this.#cluster = cluster;
    this.#joined = joined;
    this.#registration = { ...registration, ...overrides };
    this.http = new TestClient(cluster.apiServer, joined.credentials);
    this.connect();
  }

  connect(attempts: DataOf<'register'>['attempts'] = []): void {
    assert.ok(this.#register(attempts), 'the controller accepts the registration');
  }

  #register(attempts: DataOf<'register'>['attempts']): boolean {
    this.#session = ++sessions;
    const send = (outgoing: OutgoingMessage) => {
      queueMicrotask(() => this.#respondToProbe(outgoing));
      this.#sent.push(outgoing);
      const result = outgoing.message_type.startsWith('image_tag_') && { image: this.taggedImage };
      if (result) {
        const data = { original_message_id: outgoing.message_id ?? '', result };
        queueMicrotask(() => this.#send({ message_type: 'ack', data }));
      }
      this.#changes.notify();
    };
    const session = { id: this.#session, address: '127.0.0.1', send, close: () => undefined };
    const { nodeId } = this.#joined;
    const data = { ...this.#registration, attempts };
    return this.#cluster.nodeDirectory.register(nodeId, session, data);
  }

  /** Registers again at an interval, in place of heartbeats. Returns a function that ends this. */
  stayOnline(): () => void {
    // The result is ignored, because a controller that is stopping rejects registrations.
    const timer = setInterval(() => this.#register([]), registration.heartbeat_ms).unref();
    return () => clearInterval(timer);
  }

  /** Like `stayOnline`, but keeps the running attempts. */
  sendHeartbeats(): () => void {
    const timer = setInterval(() => this.#sendHeartbeat(), registration.heartbeat_ms).unref();
    return () => clearInterval(timer);
  }

  #sendHeartbeat(): void {
    const data = { system_metrics: {}, status: 'online', active_tasks: 0, last_activity: null };
    this.#send({ message_type: 'heartbeat', data } as OutgoingMessage);
  }

  disconnect(): void {
    this.#cluster.nodeDirectory.disconnect(this.#joined.nodeId, this.#session);
  }

  /** Announces a graceful shutdown, and disconnects. */
  shutDown(measured: Pick<DataOf<'metrics'>, 'gpus'> = {}): void {
    const data = { system_metrics: { cpu_usage: 100, memory_usage: 50 }, active_tasks: 0 };
    this.#send({
      message_type: 'heartbeat',
      data: { ...data, ...measured, status: 'stopping', last_activity: null },
    });
    this.disconnect();
  }

  /** Waits for the next message of this type from the controller. */
  async next<Kind extends OutgoingMessage['message_type']>(kind: Kind) {
    for (;;) {
      const changed = this.#changes.next();
      const at = this.#sent.findIndex((outgoing) => outgoing.message_type === kind);
      const [found] = at < 0 ? [] : this.#sent.splice(at, 1);
      // The message was selected by its type.
      if (found) return found as Extract<OutgoingMessage, { message_type: Kind }>;
      await changed;
    }
  }

  /**
   * Responds to the next output request by repeating a chunk. Resolves when the controller ends the
   * upload.
   */
  async sendWithoutEnd(kind: 'log_request' | 'node_log_request', chunk: string): Promise<void> {
    const { data } = await this.next(kind);
    const body = Readable.from(
      (function* () {
        for (;;) yield chunk;
      })(),
    );
    const answer = this.http.call('POST', `/internal/streams/${data.stream_id}`, { body });
    await answer.catch(() => undefined);
  }

  reportMetrics(data: DataOf<'metrics'>): void {
    this.#send({ message_type: 'metrics', data });
  }

  /** Accepts the next task and reports it as running. */
  async run(
    readiness?: DataOf<'task_progress'>['readiness'],
  ): Promise<{ readonly task_id: string; readonly attempt: number }> {
    // Send a heartbeat first. On a busy machine, the previous one may be so old that the controller
    // assigns no task to this worker.
    this.#sendHeartbeat();
    const { task_id, attempt } = (await this.next('task_assign')).data.task;
    this.#send({ message_type: 'task_accepted', data: { task_id, attempt } });
    this.#send({
      message_type: 'task_progress',
      data: { task_id, attempt, started_at: Date.now(), ...(readiness && { readiness }) },
    });
    return { task_id, attempt };
  }

  end(
    key: { readonly task_id: string; readonly attempt: number },
    outcome: Partial<AttemptOutcome> = {},
    status: DataOf<'task_result'>['status'] = 'completed',
  ): void {
    const result = { exit_code: 0, execution_ms: 5, ...outcome };
    this.#send({
      message_type: 'task_result',
      data: { ...key, status, execution_time: 0.005, result },
    });
  }

  /** Responds to the next request of this type. */
  async respond(
    kind:
      | 'attempt_list_request'
      | 'home_request'
      | 'image_prepare'
      | 'lending_request'
      | 'retained_list_request'
      | 'memory_access_request'
      | 'memory_usage_request'
      | 'volume_deleted'
      | 'region_list_request',
    result: unknown,
  ): Promise<object> {
    const { message_id: id = '', data } = await this.next(kind);
    this.#send({ message_type: 'ack', data: { original_message_id: id, result } });
    return data;
  }

  /** Responds to the next request of this type with an error. */
  async reject(kind: 'retained_list_request', code: string): Promise<void> {
    const { message_id: id = '' } = await this.next(kind);
    const data = { original_message_id: id, code, message: 'rejected' };
    this.#send({ message_type: 'error', data });
  }

  /** Responds to the requests that the controller sends to every node. This worker cannot sign its state. */
  #respondToProbe(outgoing: OutgoingMessage): void {
    const { message_type: kind, message_id: id = '' } = outgoing;
    const data = { original_message_id: id };
    if (outgoing.message_type === 'path_request') {
      const facts = { exists: true, is_node_data: false, is_home: false, needs_bindfs: false };
      const result = outgoing.data.paths.map((path) => ({
        ...facts,
        real: this.links.get(path) ?? path,
      }));
      this.#send({ message_type: 'ack', data: { ...data, result } });
    }
    if (kind === 'ping_request') this.#send({ message_type: 'ack', data: { ...data, result: {} } });
    if (kind === 'software_request')
      this.#send({ message_type: 'ack', data: { ...data, result: { changed_at_ms: 0 } } });
    if (kind === 'state_request')
      this.#send({
        message_type: 'error',
        data: { ...data, code: 'UNAVAILABLE', message: 'no key' },
      });
  }

  #send(outgoing: OutgoingMessage): void {
    const envelope = {
      sender_id: this.#joined.nodeId,
      target_id: this.#cluster.controller.id,
      message_id: randomUUID(),
      timestamp: '',
    };
    const message: LinkMessage = { ...envelope, ...outgoing };
    const { nodeDirectory, links } = this.#cluster;
    if (links.handleResponse(this.#joined.nodeId, message)) return;
    nodeDirectory.message(this.#joined.nodeId, this.#session, message);
  }
}

/** The output tail in the result of an attempt that wrote this text. */
export function outputTail(text: string, sizeBytes = Buffer.byteLength(text)) {
  return { size_bytes: sizeBytes, tail_base64: Buffer.from(text).toString('base64') };
}
