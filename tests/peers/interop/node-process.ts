/**
 * Runs one Muster gossip node in its own process, so that tests can put it in a network namespace
 * and kill it. The parent calls methods and receives events over IPC.
 */
import { type NodeOptions, startNode } from '../../../src/cluster/membership/gossip/testing.ts';

/** A method call from the parent process. */
export interface Call {
  readonly id: number;
  readonly method: string;
  readonly args: readonly unknown[];
}

/** A message to the parent process: either the response to a call or an event. */
export type NodeProcessMessage =
  | { readonly id: number; readonly value?: unknown; readonly problem?: string }
  | { readonly happened: string; readonly args: readonly unknown[] };

const sendToParent = (message: NodeProcessMessage): void => {
  process.send?.(message);
};
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

process.once('message', (options: NodeOptions) => {
  void run(options);
});

async function run(options: NodeOptions): Promise<void> {
  const node = await startNode({
    ...options,
    on: {
      member: (change, member) => sendToParent({ happened: 'member', args: [change, member.name] }),
      event: (name, payload) => sendToParent({ happened: 'event', args: [name, text(payload)] }),
      query: (query) => {
        sendToParent({ happened: 'query', args: [query.name, text(query.payload), query.from] });
        query.respond(`${options.name} heard ${text(query.payload)}`);
      },
      nameLost: () => sendToParent({ happened: 'nameLost', args: [] }),
    },
  });
  const plainMembers = () =>
    node.members().map(({ name, status, tags }) => [name, status, Object.fromEntries(tags)]);
  const methods: Readonly<Record<string, (...args: never[]) => unknown>> = {
    members: plainMembers,
    join: (addresses: string[]) => node.join(addresses),
    setTags: (tags: Record<string, string>) => node.setTags(tags),
    sendEvent: (name: string, payload: string) => node.sendEvent(name, payload),
    query: async (request: Parameters<typeof node.query>[0]) => {
      const { acks, responses } = await node.query(request);
      return { acks, responses: responses.map(({ from, payload }) => [from, text(payload)]) };
    },
    removeMember: (name: string, prune: boolean) => node.removeMember(name, { prune }),
    listKeys: async () => [...(await node.listKeys()).keys],
    installKey: async (key: string) => (await node.installKey(key)).errors,
    useKey: async (key: string) => (await node.useKey(key)).errors,
    removeKey: async (key: string) => (await node.removeKey(key)).errors,
    roundTripMs: (member: string) => node.roundTripMs(member),
    stats: () => node.stats(),
    leave: () => node.leave(),
  };
  process.on('message', ({ id, method, args }: Call) => {
    Promise.resolve()
      .then(() => methods[method]?.(...(args as never[])))
      .then((value) => sendToParent({ id, value }))
      .catch((error: unknown) => sendToParent({ id, problem: String(error) }));
  });
  sendToParent({ happened: 'started', args: [] });
}
