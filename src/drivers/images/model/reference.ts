/** Where an image is asked for, by the HTTP API that all registries have. */
export interface ImageReference {
  /** Host, with a port if it names one. */
  readonly registry: string;
  readonly repository: string;
  /** `sha256:…`, which never changes; null: what the tag means today. */
  readonly digest: string | null;
  readonly tag: string;
}

const dockerHub = 'registry-1.docker.io';
/** With a dot or a port, by which it is told from the first part of a path. */
const host = /(?:[\w-]+\.)+[\w-]+(?::\d+)?|[\w-]+:\d+|localhost/.source;
const path = /[a-z0-9]+(?:(?:[./]|__?|-+)[a-z0-9]+)*/.source;
const pattern = new RegExp(
  `^(?:(${host})/)?(${path})(?::(\\w[\\w.-]{0,127}))?(?:@(sha256:[0-9a-f]{64}))?$`,
);

/** Reads a name as Docker does: `python` is `docker.io/library/python:latest`. Undefined: it is none. */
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

/** As people and Docker call a registry; not every name that ends like that of Docker Hub is its own. */
export function registryName({ registry }: Pick<ImageReference, 'registry'>): string {
  return registry === dockerHub ? 'docker.io' : registry;
}

/** Registries there are spoken to without TLS, as Docker does it. */
export function isOnThisMachine({ registry }: Pick<ImageReference, 'registry'>): boolean {
  return /^(localhost|127\.[\d.]+)(:\d+)?$/.test(registry);
}

/** The same image always has the same name: `docker.io/library/python:latest`. */
export function wholeName(reference: ImageReference): string {
  const { repository, tag, digest } = reference;
  return `${registryName(reference)}/${repository}${digest === null ? `:${tag}` : `@${digest}`}`;
}

/** What a controller says of an image that one of its nodes sends to another. */
export const imageHeaders = {
  digest: 'muster-image-digest',
  node: 'muster-image-node',
  size: 'muster-image-bytes',
} as const;

/** What a registry wants to be asked with, as it says in `WWW-Authenticate: Bearer realm="…",…`. */
export function parseChallenge(header: string): Readonly<Record<string, string>> | undefined {
  if (!/^bearer /i.test(header)) return undefined;
  const found = [...header.matchAll(/\b(\w+)="([^"]*)"/g)];
  return Object.fromEntries(found.map(([, key = '', value = '']) => [key, value]));
}
