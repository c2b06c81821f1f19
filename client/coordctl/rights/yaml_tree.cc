#include "client/coordctl/rights/yaml_tree.h"

#include <yaml.h>

#include <algorithm>
#include <map>

#include "client/coordctl/io/text.h"
#include "raft/base/ascii.h"

namespace coord::ctl {

namespace {

// Uses events, because libyaml's own loader bounds neither nesting nor aliases.
class YamlParser final {
 public:
  explicit YamlParser(std::string_view text) : text_(text.empty() ? "" : text) {
    yaml_parser_initialize(&parser_);
    yaml_parser_set_encoding(&parser_, YAML_UTF8_ENCODING);
    yaml_parser_set_input_string(&parser_, reinterpret_cast<const yaml_char_t*>(text_.data()),
                                 text_.size());
  }
  ~YamlParser() {
    yaml_event_delete(&event_);
    yaml_parser_delete(&parser_);
  }
  YamlParser(const YamlParser&) = delete;

  Result<YamlNode> read() {
    YamlNode root;
    while (next() && event_.type != YAML_STREAM_END_EVENT) {
      if (event_.type != YAML_DOCUMENT_START_EVENT || !next()) continue;
      const auto node = read_node(0);
      if (node->kind == Kind::kNothing) continue;
      if (root.kind != Kind::kNothing) fail(node->line, "a second document begins: merge the two");
      root = *node;
    }
    if (!status_) return status_.error();
    return root;
  }

 private:
  using Kind = YamlNode::Kind;
  static constexpr int kDepthMax = 16;
  static constexpr std::size_t kExpandedBytesMax = std::size_t{256} << 20;

  static std::string text_of(const yaml_char_t* text) {
    return text == nullptr ? "" : reinterpret_cast<const char*>(text);
  }

  void fail(std::size_t line, const std::string& cause) {
    if (status_) status_ = make_error(ErrorCode::kInvalidArgument, "{}: {}", line, cause);
  }

  bool next() {
    yaml_event_delete(&event_);
    if (!status_ || yaml_parser_parse(&parser_, &event_) != 0) return status_.ok();
    std::string cause = parser_.problem != nullptr ? parser_.problem : "out of memory";
    std::size_t line = parser_.problem_mark.line + 1;
    if (parser_.error == YAML_READER_ERROR) {
      line += static_cast<std::size_t>(
          std::ranges::count(text_.substr(0, parser_.problem_offset), '\n'));
      cause += "; save the file as UTF-8";
    } else if (cause.ends_with("cannot start any token")) {
      cause += "; indent with spaces instead of tabs, and quote text that begins with @, % or `";
    } else if (parser_.context != nullptr) {
      cause += fmt::format(" {} from line {}", parser_.context, parser_.context_mark.line + 1);
    }
    fail(line, cause);
    return false;
  }

  // Reads the node that the current event begins.
  std::shared_ptr<const YamlNode> read_node(int depth) {
    auto node = std::make_shared<YamlNode>(YamlNode{.line = event_.start_mark.line + 1});
    std::string anchor;
    if (event_.type == YAML_ALIAS_EVENT) {
      const auto found = anchors_.find(text_of(event_.data.alias.anchor));
      if (found != anchors_.end()) return found->second;
      fail(node->line, "the alias has no anchor before it");
    } else if (event_.type == YAML_SCALAR_EVENT) {
      anchor = text_of(event_.data.scalar.anchor);
      read_scalar(*node);
    } else {
      const bool list = event_.type == YAML_SEQUENCE_START_EVENT;
      anchor = text_of(list ? event_.data.sequence_start.anchor : event_.data.mapping_start.anchor);
      node->kind = list ? Kind::kList : Kind::kMapping;
      read_items(*node, depth);
    }
    node->expanded_bytes += sizeof(YamlNode) + node->text.size();
    if (!anchor.empty()) anchors_[anchor] = node;
    return node;
  }

  void read_scalar(YamlNode& node) {
    const auto& scalar = event_.data.scalar;
    node.text.assign(reinterpret_cast<const char*>(scalar.value), scalar.length);
    node.quoted = scalar.style == YAML_SINGLE_QUOTED_SCALAR_STYLE ||
                  scalar.style == YAML_DOUBLE_QUOTED_SCALAR_STYLE;
    const std::string tag = text_of(scalar.tag);
    const bool null =
        node.text.empty() || node.text == "~" || equals_ignoring_case(node.text, "null");
    if (!null || node.quoted || !tag.empty()) node.kind = Kind::kText;
    if (!tag.empty() && tag != YAML_STR_TAG) {
      fail(node.line, "the tag " + brief(tag) + " is unknown; quote text that begins with !");
    }
  }

  void read_items(YamlNode& node, int depth) {
    if (depth == kDepthMax) fail(node.line, "the nesting is too deep");
    std::map<std::string_view, std::size_t> keys;
    while (next() && event_.type != YAML_SEQUENCE_END_EVENT &&
           event_.type != YAML_MAPPING_END_EVENT) {
      const YamlNode& item = *node.items.emplace_back(read_node(depth + 1));
      node.expanded_bytes += item.expanded_bytes;
      if (node.expanded_bytes > kExpandedBytesMax) fail(node.line, "the content is too large");
      if (node.kind == Kind::kList || node.items.size() % 2 == 0) continue;
      if (item.text.empty()) fail(item.line, "expected a name before the colon");
      if (const auto [first, added] = keys.emplace(item.text, item.line); !added) {
        fail(item.line, fmt::format("{} is already in line {}", brief(item.text), first->second));
      }
    }
  }

  std::string_view text_;
  yaml_parser_t parser_{};
  yaml_event_t event_{};
  std::map<std::string, std::shared_ptr<const YamlNode>> anchors_;
  Status status_;  // the first error, after which next() fails
};

}  // namespace

Result<YamlNode> parse_yaml(std::string_view text) {
  return YamlParser(text.substr(text.starts_with("\xef\xbb\xbf") ? 3 : 0)).read();
}

}  // namespace coord::ctl
