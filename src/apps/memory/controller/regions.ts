/** Allocates and frees regions for clients that cannot use the memory protocol, such as a browser. */
import type { Call } from '../../../platform/controller.ts';
import type { Input, Operations, Output } from '../../../platform/http/api/endpoint.ts';
import type { regions as endpoints, MemoryAccessView, memory } from '../api.ts';

/** A client of the memory protocol. Methods reject with MusterError. */
interface RegionClient {
  allocate(
    sizeBytes: number,
    options: Omit<Input<typeof endpoints.allocate>, 'size_bytes' | 'lease_ms'> & {
      readonly keep?: boolean;
      readonly seconds?: number;
    },
  ): Promise<Output<typeof endpoints.allocate>>;
  free(handle: string): Promise<void>;
  close(): void;
}

export interface RegionClientAdapters {
  /** @param find Locates a region, or capacity for a new one. */
  regionClient(
    this: void,
    find: (criteria: Input<typeof memory.open>) => Promise<MemoryAccessView>,
  ): Promise<RegionClient>;
}

/** @param open Issues the tickets, so the controller acts with the caller's permissions only. */
export function regionOperations(
  { regionClient }: RegionClientAdapters,
  open: Operations<typeof memory, Call>['open'],
): Operations<typeof endpoints, Call> {
  async function asCaller<Result>(call: Call, work: (client: RegionClient) => Promise<Result>) {
    const client = await regionClient(async (criteria) => await open(criteria, call));
    return await work(client).finally(() => client.close());
  }
  return {
    allocate: ({ size_bytes: sizeBytes, lease_ms: leaseMs, ...options }, call) => {
      const lease = leaseMs === undefined ? { keep: true } : { seconds: leaseMs / 1000 };
      return asCaller(call, (client) => client.allocate(sizeBytes, { ...options, ...lease }));
    },
    async free({ handle }, call) {
      await asCaller(call, (client) => client.free(handle));
      return { handle };
    },
  };
}
