import { compareWithRedis } from '../support/compare-with-redis.ts';
import {
  consumerGroupScenarios,
  randomStreamCommands,
  streamEntryScenarios,
} from './stream-scenarios.ts';

compareWithRedis('Streams', {
  scenarios: { ...streamEntryScenarios, ...consumerGroupScenarios },
  random: randomStreamCommands,
});
