/** A minimal Serf agent RPC client for the membership benchmarks. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { decodeMultiStream, encode } from '@msgpack/msgpack';

interface Header {
  readonly Seq: number;
  readonly Error: string;
}

/** Callback for a member event, such as `member-join`, with the names of the affected members. */
export type MemberEventListener = (event: string, names: readonly string[]) => void;

/** Controls one of HashiCorp's Serf agents. */
export class AgentClient {
  readonly #socket: Socket;
  readonly #pending = new Map<number, (error: string) => void>();
  readonly #onMembers: MemberEventListener;
  #lastSeq = 0;

  private constructor(socket: Socket, onMembers: MemberEventListener) {
    this.#socket = socket;
    this.#onMembers = onMembers;
    void this.#read();
  }

  /** Retries until the agent accepts a connection, and subscribes to member events. */
  static async open(host: string, onMembers: MemberEventListener): Promise<AgentClient> {
    for (;;) {
      const socket = connect({ host, port: 7373 });
      const isOpen = await once(socket, 'connect').then(
        () => true,
        () => false,
      );
      if (!isOpen) {
        await new Promise((resolve) => setTimeout(resolve, 20));
        continue;
      }
      const client = new AgentClient(socket, onMembers);
      await client.#call('handshake', { Version: 1 });
      await client.#call('stream', { Type: 'member-join,member-failed' });
      return client;
    }
  }

  /** Does not wait for the response, which arrives only after the first state sync. */
  join(address: string): void {
    void this.#call('join', { Existing: [address], Replay: false });
  }

  close(): void {
    this.#socket.destroy();
  }

  async #call(command: string, body: object): Promise<void> {
    this.#lastSeq += 1;
    const seq = this.#lastSeq;
    this.#socket.write(encode({ Command: command, Seq: seq }));
    this.#socket.write(encode(body));
    const error = await new Promise<string>((resolve) => this.#pending.set(seq, resolve));
    if (error !== '') throw new Error(`${command}: ${error}`);
  }

  async #read(): Promise<void> {
    try {
      for await (const value of decodeMultiStream(this.#socket)) {
        // The protocol defines every header and body as a map.
        const record = value as Header & {
          readonly Event?: string;
          readonly Members?: readonly { readonly Name: string }[];
        };
        if (record.Event !== undefined) {
          this.#onMembers(record.Event, record.Members?.map(({ Name }) => Name) ?? []);
        } else if (this.#pending.has(record.Seq)) {
          this.#pending.get(record.Seq)?.(record.Error);
          this.#pending.delete(record.Seq);
        }
      }
    } catch {
      // The agent was killed.
    }
  }
}
