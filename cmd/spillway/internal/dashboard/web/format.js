const decimal = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const small = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });
const cents = new Intl.NumberFormat("en", { minimumFractionDigits: 2, maximumFractionDigits: 2 });

export const count = (n) => (n < 1 ? small : decimal).format(n);

export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

export const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

export const sum = (items, value) => items.reduce((total, item) => total + value(item), 0);

export function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), units.length - 1);
  return `${decimal.format(n / 1024 ** power)} ${units[power]}`;
}

export const milliseconds = (micros) => `${count(micros / 1000)} ms`;

// money never rounds a cost to zero.
export const money = (amount, currency) => `${(amount > 0 && amount < 0.01 ? small : cents).format(amount)} ${currency}`;

export const clock = (time) => new Date(time).toLocaleTimeString("en-GB");

export function age(millis) {
  const seconds = Math.max(0, Math.round(millis / 1000));
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${Math.floor(seconds / 3600)} h`;
}
