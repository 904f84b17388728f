/**
 * The Redis version reported to clients, which use it for feature detection. Reporting 7.2 or later
 * would advertise unsupported features.
 */
export const redisVersion = '7.0.15';
