/**
 * Node module that fetches the images of replicas before they are assigned, and keeps those of a rollback.
 */

import type { MachineMode } from '../../core/nodes/inventory/ports.ts';
import { fromPeerNode, mayUsePrivateImages } from '../../core/worker/node/hooks/image.ts';
import type { ImageRequest, NodeImages } from '../../execution/ports.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { ControllerFiles } from '../../platform/link/ports.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import { Prefetches } from './node/prefetches.ts';

export function serviceImagesModule(
  { clock, config }: NodeContext,
  { images, machineMode }: { readonly images: NodeImages; readonly machineMode: MachineMode },
  { client }: { readonly client: Pick<ControllerFiles, 'openBlob' | 'openImage'> },
): NodeModule {
  const prefetches = new Prefetches(clock);

  function requestOf(data: DataOf<'image_prepare'>, abort: AbortSignal): ImageRequest {
    const { name, account, role, login, service, renewal, archive, build, permit } = data;
    const isShared = config['worker.private_images'].text === 'everyone';
    return {
      name,
      account,
      login,
      service,
      abort,
      isolationLevel: data.isolation,
      prefersLocal: data.prefers_local,
      prefetch: { renewal },
      isPublicOnly: !(isShared || mayUsePrivateImages(role, machineMode)),
      ...(permit && fromPeerNode(client, permit, 1)),
      ...(archive && {
        archive: {
          sha256: archive.sha256,
          fetch: () => client.openBlob(archive.sha256, archive.size_bytes),
        },
      }),
      ...(build && { build }),
    };
  }

  return {
    stop: async () => prefetches.stop(),
    linkHandlers: {
      image_prepare: async (data) => ({
        progress: await prefetches.poll(data, (abort, onProgress) =>
          images.pull(requestOf(data, abort), onProgress),
        ),
      }),
      kept_images: (data) => images.keep(data.images),
    },
  };
}
