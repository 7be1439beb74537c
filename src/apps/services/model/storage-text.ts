/** Describes what becomes of the files in a service's working directory, for the CLI and the console. */

interface WithStorage {
  readonly storage?: 'stateful' | 'no_data_yet' | 'stateless';
  readonly data_volume?: string;
}

export function storageText({ storage, data_volume: volume }: WithStorage): string | null {
  const texts = {
    stateful: `stateful; its data is in the volume ${volume}, and holds it on that node`,
    no_data_yet: 'stateless until it writes data to its working directory',
    stateless: 'stateless',
  };
  return storage === undefined ? null : texts[storage];
}
