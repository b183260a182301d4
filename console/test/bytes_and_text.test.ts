import assert from "node:assert/strict";
import { test } from "node:test";
import { conversions, fromBase64, fromHex, fromInteger, fromUtf8, hexDump, toBase64 } from "../src/lib/bytes.ts";
import { decode } from "../src/lib/decode.ts";
import { isJson, layOut } from "../src/lib/json.ts";
import { oneLine, parts, plain } from "../src/lib/text.ts";

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

test("what cannot be seen is written out, and other scripts and emoji stay whole", () => {
  assert.equal(plain("user\u202Egnp.exe"), "user\\u202Egnp.exe");
  assert.equal(plain("a\0b\x1b[31m"), "a\\0b\\e[31m");
  assert.equal(plain("pay\u200Dpal"), "pay\\u200Dpal");
  assert.equal(plain("👨\u200D👩\u200D👧 שלום می\u200Cخواهم"), "👨\u200D👩\u200D👧 שלום می\u200Cخواهم");
  assert.equal(plain("half \uD83D"), "half \\uD83D");
  assert.deepEqual(parts("a\u200Bb"), ["a", { escape: "\\u200B" }, "b"]);
  assert.deepEqual(parts("<script>\tx\n"), ["<script>\tx\n"]);
  assert.equal(oneLine("a\n  b\r\nc"), "a b c");
});

test("JSON is laid out as it was written, whatever its numbers", () => {
  const text = '{"id":9007199254740993,"a":[1.10,{}],"b":[],"c":"x\\"}"}';
  const written = layOut(text)
    .map((piece) => piece.text)
    .join("");
  assert.equal(
    written,
    '{\n  "id": 9007199254740993,\n  "a": [\n    1.10,\n    {}\n  ],\n  "b": [],\n  "c": "x\\"}"\n}',
  );
  assert.deepEqual(layOut(text)[2], { kind: "key", text: '"id"' });
  assert.ok(isJson(text));
  assert.ok(!isJson("{"));
  assert.ok(!isJson("17"), "a number alone is text");
});

test("JSON of brackets alone stays small", () => {
  const depth = 5_000;
  const written = layOut("[".repeat(depth) + "]".repeat(depth)).reduce((sum, piece) => sum + piece.text.length, 0);
  assert.ok(written < depth * 2 * 90, `${written}`);
});

test("bytes are written in the broker's format, and a shown integer can be typed", () => {
  assert.deepEqual(decode(null, "DISPLAY_FORMAT_BYTES"), { reading: "null", text: "null" });
  assert.deepEqual(decode(utf8(""), "DISPLAY_FORMAT_TEXT"), { reading: "empty", text: "" });
  assert.deepEqual(decode(utf8("null"), undefined), { reading: "text", text: "null" });
  assert.deepEqual(decode(Uint8Array.of(1), "DISPLAY_FORMAT_BYTES"), { reading: "bytes", text: "01" });
  assert.equal(decode(fromInteger("-42", 32), "DISPLAY_FORMAT_INTEGER").text, "-42");
  assert.equal(decode(fromInteger("9007199254740993", 64), "DISPLAY_FORMAT_INTEGER").text, "9007199254740993");
  for (const text of ["", "1.5", "2147483648"]) assert.equal(fromInteger(text, 32), null);
});

test("text that was cut in the middle of a character is text", () => {
  const cut = utf8("grün").subarray(0, 3);
  assert.equal(fromUtf8(cut), null);
  assert.equal(fromUtf8(cut, true), "gr");
  assert.equal(decode(cut, "DISPLAY_FORMAT_TEXT", true).reading, "text");
});

test("bytes go to text and back", () => {
  const all = Uint8Array.from({ length: 256 }, (_, byte) => byte);
  assert.deepEqual(fromBase64(toBase64(all)), all);
  assert.deepEqual(fromHex("0xFF 00,1a"), Uint8Array.of(255, 0, 26));
  assert.deepEqual(fromHex(""), new Uint8Array());
  assert.match(conversions(Uint8Array.of(0x40, 0x35, 0x80, 0, 0, 0, 0, 0)).join(), /double: 21\.5/);
  assert.equal(fromHex("f"), null);
  assert.equal(fromHex("zz"), null);
  assert.equal(hexDump(utf8("<b>\0")), `000000  3c 62 3e 00${" ".repeat(36)}  <b>·`);
});
