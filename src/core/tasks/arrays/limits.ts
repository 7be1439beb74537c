/** Limits that the API of job arrays shares with its clients. */

/** The number of results in one page. */
export const resultsMax = 100;
/** The timeline has the attempts of this many running tasks, and as many of the latest finished ones. */
export const timelineTasksMax = 500;
/** The timeline reads at most this many finished tasks to find those that have started. */
export const timelineScannedTasksMax = 10_000;
export const timelineItemLengthMax = 80;
/** Each retried task on the timeline needs a query for its earlier attempts. */
export const timelineHistoriesMax = 100;
/** The latest failed tasks that are grouped by cause. */
export const groupedFailuresMax = 1000;
/** The end of an element's output that a list shows, in bytes. */
export const excerptBytesMax = 600;
/** The results of an array are counted for this many nodes. Its progress is stored with every commit. */
export const talliedNodesMax = 64;
export const talliedErrorLengthMax = 300;
export const talliedCausesMax = 4;
/** The pages of streamed job arrays that stay in memory, as JSON. */
export const cachedPagesBytesMax = 16 << 20;
/** A page counts as at least this large, which bounds the number of pages. */
export const pageBytesMin = 1024;
/** A retry of a streamed job array can replace or restore the inputs of this many items. */
export const listedItemsMax = 100_000;
/** The length of the `error` of an item. A longer one is rejected. */
export const itemErrorLengthMax = 500;
