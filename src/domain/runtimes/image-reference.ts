/** Parses and formats container image references. */

/** A parsed image name, in the terms of the registry HTTP API. */
export interface ImageReference {
  /** The host, with a port if the name has one. */
  readonly registry: string;
  readonly repository: string;
  /** An immutable `sha256:…` digest. Null: use whatever the tag currently points to. */
  readonly digest: string | null;
  readonly tag: string;
}

const dockerHub = 'registry-1.docker.io';
/**
 * Matches a registry host. A dot or a port distinguishes a host from the first component of a
 * repository.
 */
const host = /(?:[\w-]+\.)+[\w-]+(?::\d+)?|[\w-]+:\d+|localhost/.source;
const path = /[a-z0-9]+(?:(?:[./]|__?|-+)[a-z0-9]+)*/.source;
const pattern = new RegExp(
  `^(?:(${host})/)?(${path})(?::(\\w[\\w.-]{0,127}))?(?:@(sha256:[0-9a-f]{64}))?$`,
);

/**
 * Parses a name as Docker does: `python` is `docker.io/library/python:latest`. Undefined if it is
 * invalid.
 */
export function parseImageName(name: string): ImageReference | undefined {
  const match = pattern.exec(name);
  if (!match) return undefined;
  const [, named = 'docker.io', repository = '', tag = 'latest', digest = null] = match;
  const isHub = ['docker.io', 'index.docker.io', dockerHub].includes(named);
  return {
    registry: isHub ? dockerHub : named,
    repository: isHub && !repository.includes('/') ? `library/${repository}` : repository,
    tag,
    digest,
  };
}

/** The registry's name as users and Docker write it. Only an exact match counts as Docker Hub. */
export function registryName({ registry }: Pick<ImageReference, 'registry'>): string {
  return registry === dockerHub ? 'docker.io' : registry;
}

/** Whether the registry is on loopback. As in Docker, such registries are accessed without TLS. */
export function isLoopbackRegistry({ registry }: Pick<ImageReference, 'registry'>): boolean {
  return /^(localhost|127\.[\d.]+)(:\d+)?$/.test(registry);
}

/** The canonical form of a name, such as `docker.io/library/python:latest`. */
export function canonicalImageName(reference: ImageReference): string {
  const { repository, tag, digest } = reference;
  return `${registryName(reference)}/${repository}${digest === null ? `:${tag}` : `@${digest}`}`;
}

/** Replaces the tag of a name, which follows the last slash. An earlier colon introduces a port. */
export function withDigest(name: string, digest: string): string {
  return `${name.replace(/:[^:/]+$/, '')}@${digest}`;
}

/** HTTP headers with which the controller describes an image that it relays between nodes. */
export const imageHeaders = {
  digest: 'muster-image-digest',
  node: 'muster-image-node',
  size: 'muster-image-bytes',
} as const;
