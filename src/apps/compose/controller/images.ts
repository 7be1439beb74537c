/**
 * Decides which image a tag means for a service of a project. For an admin, it is the image that the machine
 * has under the tag, as in Compose. The registry is used only if there is none, or for a pull.
 */
import { parseImageName, withDigest } from '../../../domain/runtimes/image-reference.ts';
import type { TagRenewal } from '../../../execution/ports.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import { checkPulled } from '../../services/controller/validation.ts';
import type { ServiceRecord } from '../../services/model/service.ts';
import type { PullPolicy } from '../model/translate/draft.ts';

interface ImageQuery {
  readonly service: string;
  readonly name: string;
  readonly policy: PullPolicy;
  readonly isPlanOnly: boolean;
  /** See `PulledImages.pendingFor`. */
  readonly pulled?: string | undefined;
  /** The stored service if it has this image name, or else another service of the project that has it. */
  readonly known: ServiceRecord | undefined;
  /** Null if the service may not use the machine's images. */
  readonly node: {
    readonly id: string;
    readonly name: string;
    /** Whether the node may choose an image that other nodes would also run. */
    readonly mayPin: boolean;
  } | null;
  fromRegistry(this: void): Promise<string | null>;
}

export interface ImageChoice {
  /** The name with a digest. If null, each node resolves the tag once, and then keeps that image. */
  readonly image: string | null;
  /** Set if the replicas must restart and resolve the tag again, from this source. */
  readonly renewal?: TagRenewal;
}

/** Rejects with UNAVAILABLE if the node or the registry is needed but does not respond. */
export async function chooseImage(
  links: Pick<Links, 'request'>,
  query: ImageQuery,
): Promise<ImageChoice> {
  const { service, name, policy, known, node, fromRegistry } = query;
  const reference = parseImageName(name);
  if (reference === undefined) return { image: null };
  if (reference.digest !== null) return { image: name };
  const isStored = known?.name === service;
  // A plan does not show the digest of a new image name.
  if (query.isPlanOnly && !isStored && policy !== 'never') return { image: null };
  if (policy === 'always') {
    const image = await fromRegistry();
    if (image !== null) return { image };
  }
  const held = await findOnMachine(links, query);
  if (policy === 'always') {
    // The engine's own image may be a local build, or come from a registry that only the engine can reach.
    if (isStored && held?.source !== 'engine' && held?.source !== 'retagged')
      checkPulled(known, name, null);
    return { image: null, renewal: 'registry' };
  }
  if (query.pulled && held?.source !== 'retagged') return { image: query.pulled };
  if (known && held?.source !== 'retagged') return { image: known.image ?? null };
  if (held) {
    const image = withDigest(name, held.digest);
    const isTrusted = node?.mayPin || image === known?.image || image === (await fromRegistry());
    return isTrusted ? { image } : { image: null, renewal: 'machine' };
  }
  if (node && policy === 'never')
    throw new MusterError('NOT_FOUND', `${node.name} does not have the image ${name}`, {
      suggestion: 'build or load the image there, or remove pull_policy: never',
    });
  return { image: await fromRegistry() };
}

async function findOnMachine(
  links: Pick<Links, 'request'>,
  { service, name, known, node }: ImageQuery,
) {
  if (node === null) return null;
  try {
    return (
      await links.request(node.id, 'image_tag_request', { service: known?.name ?? service, name })
    ).image;
  } catch (error) {
    if (known) return null;
    throw new MusterError('UNAVAILABLE', `cannot look up ${name} on ${node.name}`, {
      details: errorText(error),
      suggestion: 'try again, or pass --pull to use the newest image of the registry',
    });
  }
}
