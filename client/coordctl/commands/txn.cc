// The command txn.
#include <fmt/format.h>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/txn_parser.h"
#include "client/coordctl/io/console.h"
#include "client/coordctl/io/text.h"

namespace coord::ctl {

namespace {

struct ResultAsJson {
  JsonWriter& json;

  void operator()(const TxnOperationResult::Get& get) const {
    json.text("op", "get").objects("items", get.items, write_key_value);
    json.number("count", get.count).boolean("more", get.more);
  }
  void operator()(const TxnOperationResult::Put&) const { json.text("op", "put"); }
  void operator()(const TxnOperationResult::Delete& del) const {
    json.text("op", "del").number("deleted", del.deleted);
  }
  void operator()(const TxnOperationResult::Increment& increment) const {
    json.text("op", "increment").integer("number", increment.number);
  }
  void operator()(const TxnOperationResult::SequentialPut& put) const {
    json.text("op", "sequential").bytes("key", put.key);
  }
  void operator()(const TxnOperationResult::Nested&) const {
    json.text("op", "txn");  // the txn syntax has no nesting
  }
};

struct ResultAsText {
  std::string operator()(const TxnOperationResult::Get& get) const {
    std::string text = fmt::format("get\t{}", get.items.size());
    for (const KeyValue& record : get.items) {
      text += '\n' + escape(record.key) + '\t' + escape(record.value);
    }
    return text;
  }
  std::string operator()(const TxnOperationResult::Put&) const { return "put"; }
  std::string operator()(const TxnOperationResult::Delete& del) const {
    return fmt::format("del\t{}", del.deleted);
  }
  std::string operator()(const TxnOperationResult::Increment& increment) const {
    return fmt::format("increment\t{}", increment.number);
  }
  std::string operator()(const TxnOperationResult::SequentialPut& put) const {
    return "sequential\t" + escape(put.key);
  }
  std::string operator()(const TxnOperationResult::Nested&) const { return "txn"; }
};

void print_json(const Printer& out, const TxnResult& result) {
  JsonWriter fields = json_object().number("revision", result.revision);
  fields.boolean("succeeded", result.succeeded);
  if (!result.succeeded) {
    fields.number("failed_compare", result.failed_compare);
    write_item(fields, "found", result.met);
    fields.number("found_count", result.met_count);
  }
  fields.objects("results", result.results, [](JsonWriter& json, const TxnOperationResult& each) {
    std::visit(ResultAsJson{json}, each.what);
  });
  out.object(std::move(fields));
}

void print_text(const Printer& out, const TxnResult& result) {
  out.line(fmt::format("{}, revision {}", result.succeeded ? "then" : "else", result.revision));
  for (const TxnOperationResult& each : result.results) {
    out.line(std::visit(ResultAsText(), each.what));
  }
}

std::string failure_message(const TxnText& text, const TxnResult& result) {
  if (result.failed_compare >= text.conditions.size()) return "compare failed";
  const bool count =
      std::holds_alternative<Compare::Count>(text.txn.compares()[result.failed_compare].what);
  return fmt::format("compare failed: {} (found {})", text.conditions[result.failed_compare],
                     count        ? fmt::format("{} keys", result.met_count)
                     : result.met ? brief(result.met->value)
                                  : std::string("no such key"));
}

}  // namespace

ExitCode run_txn(Context& context, const TxnArguments& arguments) {
  if (is_interactive()) context.out().note("type the transaction and finish with Ctrl-D");
  const Result<std::string> input = read_standard_input();
  if (!input) return context.out().fail(input.error());
  const Result<TxnText> text = parse_txn(*input);
  if (!text) return context.out().fail(ExitCode::kUsage, "usage", text.error().message);
  const Result<TxnResult> result = context.guarded_txn(arguments.guard, text->txn);
  if (!result) return context.out().fail(result.error());
  if (context.out().json()) {
    print_json(context.out(), *result);
  } else {
    print_text(context.out(), *result);
  }
  if (result->succeeded) return ExitCode::kOk;
  // If the else block had operations, they were applied.
  return context.out().fail(ExitCode::kCompareFailed, "compareFailed",
                            failure_message(*text, *result),
                            result->results.empty() ? Outcome::kNotApplied : Outcome::kApplied);
}

}  // namespace coord::ctl
