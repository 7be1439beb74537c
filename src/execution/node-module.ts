/** Node module for the controller's requests about the driver's images and volumes. */

import { toMusterError } from '../lib/errors.ts';
import { type Repeater, repeat } from '../lib/repeat.ts';
import type { DataOf } from '../platform/link/model/messages.ts';
import type { ControllerClient } from '../platform/link/ports.ts';
import type { NodeContext } from '../platform/node/context.ts';
import type { NodeModule } from '../platform/node/module.ts';
import type { Housekeeping, NodeImages } from './ports.ts';

const pruneRetryMs = 5000;
const pruneIntervalMs = 3_600_000;

export interface DriversAdapters {
  readonly housekeeping: Housekeeping;
  readonly images: NodeImages;
}

export function driversModule(
  { log, clock }: NodeContext,
  { housekeeping, images }: DriversAdapters,
  { client }: { readonly client: ControllerClient },
): NodeModule {
  /** Never rejects: on failure, the receiver sees the stream end early. */
  async function sendImage({ name, stream_id: streamId }: DataOf<'image_request'>): Promise<void> {
    try {
      await client.sendOutput(streamId, await images.pack(name), 0);
    } catch (error) {
      log.warn('an image could not be sent', { name, problem: toMusterError(error).message });
    }
  }

  let kept: readonly string[] = [];
  let keptServices: readonly string[] | undefined;
  let pruning: Repeater | undefined;
  const prune = async () =>
    (await housekeeping.pruneContainers(kept, keptServices)) ? pruneIntervalMs : pruneRetryMs;

  return {
    stop: async () => await pruning?.stop(),
    linkHandlers: {
      kept_containers({ ids, services }) {
        kept = ids;
        keptServices = services;
        pruning ??= repeat(clock, prune, (error) => {
          log.warn('failed to delete the files of old containers', {
            problem: toMusterError(error).message,
          });
          return pruneIntervalMs;
        });
        pruning.wake();
      },
      async image_info_request({ name }) {
        const found = await images.find(name);
        return { digest: found?.digest ?? null, size_bytes: found?.sizeBytes ?? 0 };
      },
      image_tag_request: async ({ service, name }) => ({
        image: await images.resolveTag(service, name),
      }),
      async image_tag_renew({ service, name, source }) {
        await images.renewTag(service, name, source);
        return {};
      },
      image_request: (request) => void sendImage(request),
      async volume_deleted({ name }) {
        await housekeeping.removeVolume(name);
        return {};
      },
    },
  };
}
