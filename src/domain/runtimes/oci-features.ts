/** What a node without a container engine can offer to images, for placement. */

/** `container` is a working OCI runtime. The other two settings need one more program each. */
export const ociFeatures = ['container', 'init', 'tty'] as const;
export type OciFeature = (typeof ociFeatures)[number];

/** What a node needs for each feature. */
export const ociRequirements: Readonly<Record<OciFeature, string>> = {
  container: 'runc, on a node that runs as root',
  init: 'tini-static or catatonit (apt install catatonit)',
  tty: 'script (apt install bsdutils)',
};
