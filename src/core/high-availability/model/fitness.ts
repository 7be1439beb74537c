/** The faults of a disk that make a controller unfit to lead. */

export const diskFaults = ['full', 'stalled', 'failing'] as const;
export type DiskFault = (typeof diskFaults)[number];

export const diskFaultTexts: Readonly<Record<DiskFault, string>> = {
  full: 'its disk is full',
  stalled: 'its disk is not responding, or is overloaded',
  failing: 'writes to its disk fail',
};
