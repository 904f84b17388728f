/** Clients choose features by it: 7.2 and later promise what is not here. */
export const redisVersion = '7.0.15';
