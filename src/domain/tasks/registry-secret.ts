/** Secrets that hold a registry login. The node uses one to pull the image, and the task never gets it. */
import { parseImageName, registryName } from '../runtimes/image-reference.ts';

/** Begins the target of such a secret. It names the registry, so that no other one gets the login. */
export const registryTargetPrefix = 'registry:';

/** Returns the target for an image's registry, such as `registry:ghcr.io`. */
export function registryTargetOf(image: string | undefined): string | undefined {
  const reference = parseImageName(image ?? '');
  return reference && registryTargetPrefix + registryName(reference);
}

/** Returns the name of the secret with the login for the spec's image. */
export function registrySecretOf({
  image,
  secrets,
}: {
  readonly image?: string;
  readonly secrets?: Readonly<Record<string, string>>;
}): string | undefined {
  return Object.entries(secrets ?? {}).find(
    ([, target]) => target === registryTargetOf(image),
  )?.[0];
}
