/* Numbers as people read them. A value that is not known (null) is never shown as 0. */

const UNKNOWN = "unknown";

const orUnknown = (format) => (value) => value === null || value === undefined
  ? UNKNOWN : format(value);
const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);
const compact = new Intl.NumberFormat("en", {notation: "compact", maximumFractionDigits: 1});

const count = orUnknown((number) => Math.round(number).toLocaleString("en"));
const plural = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;
const percent = (number) => `${number}%`;
const milliseconds = (ms) => `${count(ms)} ms`;

/* A rate needs two answers. */
const MEASURING = "measuring";
const perSecond = (rate) => {
  if (typeof rate !== "number") return latest.answers < 2 ? MEASURING : UNKNOWN;
  return `${compact.format(rate < 10 ? rate : Math.round(rate))}/s`;
};

const duration = (us) => us < 1000 ? `${us} µs` : us < 1e6 ? `${(us / 1e3).toFixed(1)} ms`
  : `${(us / 1e6).toFixed(1)} s`;

const age = orUnknown((ms) => {
  const seconds = Math.floor(ms / 1000);
  if (seconds < 10) return `${(ms / 1000).toFixed(1)} s`;
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return `${Math.floor(seconds / 3600)} h`;
});

const clock = (time) => new Date(time).toLocaleTimeString("en-GB");

const size = orUnknown((bytes) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  const number = bytes / 1024 ** power;
  return `${number.toFixed(power > 0 && number < 10 ? 1 : 0)} ${units[power]}`;
});
