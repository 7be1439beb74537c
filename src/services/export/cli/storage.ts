/** Translates the shared directories and mounted files of a spec into the volumes of a Kubernetes pod. */
import type { Volume, VolumeMount } from 'kubernetes-types/core/v1.js';
import { shareNameOf } from '../../../cluster/lending/model/shares.ts';
import { hostMountsOf } from '../../../tasks/model/storage-spec.ts';
import type { ServiceView } from '../../api.ts';

type Spec = NonNullable<ServiceView['spec']>;

export function podStorageOf(
  service: string,
  spec: Spec,
): readonly { volume: Volume; mount: VolumeMount }[] {
  const shares = hostMountsOf(spec).map(({ source, target, writable = false, create }, index) => {
    const name = `share-${index}`;
    const mount = { name, mountPath: target, readOnly: !writable };
    const share = shareNameOf(source);
    if (share === undefined)
      return {
        mount,
        volume: { name, hostPath: { path: source, ...(create && { type: 'DirectoryOrCreate' }) } },
      };
    const subPath = source.slice(share.length + 1);
    const claimName = share.toLowerCase().replaceAll('_', '-');
    return {
      mount: { ...mount, ...(subPath !== '' && { subPath }) },
      volume: { name, persistentVolumeClaim: { claimName } },
    };
  });
  const files = (spec.files ?? []).map(({ target, mode: defaultMode = 0o444 }, index) => {
    const name = `${service}-file-${index}`;
    const mount = { name, mountPath: target, subPath: 'content', readOnly: true };
    return { mount, volume: { name, configMap: { name, defaultMode } } };
  });
  return [...shares, ...files];
}
