#include <gtest/gtest.h>

#include <array>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <map>
#include <memory>
#include <ranges>
#include <regex>
#include <set>
#include <sstream>

#include "tests/file_text.h"
#include "tests/lint/rules.h"
#include "tests/temporary_directory.h"

namespace coord::lint {
namespace {

namespace fs = std::filesystem;

const fs::path kRoot = COORD_SOURCE_DIR;

std::string read_file(const fs::path& path) {
  EXPECT_TRUE(std::ifstream(path)) << path;
  return test::file_text(path);
}

// Every file of the tree, relative to the root.
std::vector<std::string> all_files() {
  std::vector<std::string> paths = {"README.md", "CHANGELOG.md", "CMakeLists.txt"};
  for (const char* top :
       {"raft", "service", "schema", "client", "tests", "jepsen", ".ci", ".cmake", ".github"}) {
    for (const auto& entry : fs::recursive_directory_iterator(kRoot / top)) {
      if (entry.is_regular_file()) paths.push_back(entry.path().lexically_relative(kRoot));
    }
  }
  // npm leaves other projects' files there when the client is installed from a clone.
  std::erase_if(
      paths, [](const std::string& path) { return path.starts_with("client/node/node_modules/"); });
  return paths;
}

// Calls `visit(path relative to the root)` for every source file of the tree.
template <class Visit>
std::size_t for_each_source(Visit&& visit) {
  std::size_t count = 0;
  for (const std::string& path : all_files()) {
    if (path.ends_with(".h") || path.ends_with(".cc") || path.ends_with(".capnp")) {
      visit(path);
      ++count;
    }
  }
  return count;
}

std::string output_of(const std::string& command) {
  const std::unique_ptr<FILE, int (*)(FILE*)> pipe(popen(command.c_str(), "r"), pclose);
  EXPECT_NE(pipe, nullptr);
  std::string output;
  std::array<char, 4096> buffer;
  while (const std::size_t n = std::fread(buffer.data(), 1, buffer.size(), pipe.get())) {
    output.append(buffer.data(), n);
  }
  return output;
}

std::string join(const Findings& findings) {
  std::string all;
  for (const std::string& finding : findings) all += "\n  " + finding;
  return all;
}

TEST(IncludeRule, ForbiddenNeighbour_IsFound) {
  EXPECT_EQ(check_includes("raft/core/a.cc", "#include \"raft/storage/log.h\"\n").size(), 1u);
  EXPECT_EQ(check_includes("service/state/a.cc", "#include \"service/store/store.h\"\n").size(),
            1u);
  EXPECT_EQ(check_includes("schema/x.h", "#include \"schema/rpc/loop.h\"\n").size(), 1u);
  EXPECT_EQ(check_includes("client/lib/a.cc", "#include \"service/state/state.h\"\n").size(), 1u);
  EXPECT_EQ(check_includes("service/store/a.cc", "#include \"service/state/state.h\"\n").size(),
            1u);
}

TEST(IncludeRule, CoordctlAndTheFileFormats_IncludeNoFrontEnd) {
  for (const char* path : {"client/coordctl/a.cc", "service/backup/etcd_snapshot/a.cc",
                           "service/backup/zookeeper_import/a.cc"}) {
    for (const std::string folder : {"etcd", "zookeeper", "http", "frontend"}) {
      EXPECT_EQ(check_includes(path, "#include \"service/" + folder + "/a.h\"").size(), 1u) << path;
    }
  }
}

TEST(IncludeRule, NoOtherFolderOfTheService_IncludesTheServer) {
  for (const auto& entry : fs::directory_iterator(kRoot / "service")) {
    const std::string folder = entry.path().filename();
    if (folder == "server" || !fs::exists(entry.path() / "CMakeLists.txt")) continue;
    const std::string path = "service/" + folder + "/a.cc";
    EXPECT_EQ(check_includes(path, "#include \"service/server/member.h\"").size(), 1u) << path;
  }
}

TEST(IncludeRule, ForbiddenPackage_IsFound) {
  EXPECT_EQ(check_includes("raft/core/a.cc", "#include <kj/async.h>\n").size(), 1u);
  EXPECT_EQ(check_includes("raft/node/a.h", "  #  include <asio/io_context.hpp>\n").size(), 1u);
  EXPECT_EQ(check_includes("service/watch/a.h", "#include <lmdb.h>\n").size(), 1u);
}

TEST(IncludeRule, ClockThreadAndRandomHeaders_AreFoundInPureCode) {
  for (const char* header : {"thread", "mutex", "random", "ctime", "fstream", "unordered_map"}) {
    const std::string line = std::string("#include <") + header + ">\n";
    EXPECT_EQ(check_includes("raft/core/a.cc", line).size(), 1u) << header;
    EXPECT_EQ(check_includes("service/state/a.cc", line).size(), 1u) << header;
    EXPECT_EQ(check_includes("raft/storage/a.cc", line).size(), 0u) << header;
  }
}

TEST(IncludeRule, AllowedIncludes_Pass) {
  EXPECT_EQ(check_includes("raft/core/a.cc", "#include \"raft/base/types.h\"\n#include <map>\n"),
            Findings{});
  EXPECT_EQ(check_includes("service/server/a.cc", "#include \"raft/node/node.h\"\n"), Findings{});
  EXPECT_EQ(check_includes("service/store/a.h", "#include \"service/state/tables.h\"\n"),
            Findings{});
}

TEST(IncludeRule, FrontEnds_SeeOnlyTheEndpoint_AndServerAndBackupStayApart) {
  const auto allows = [](const char* path, const std::string& header) {
    return check_includes(path, "#include \"" + header + "\"\n").empty();
  };
  for (const char* path :
       {"service/http/a.cc", "service/etcd/gateway/a.cc", "service/frontend/a.h"}) {
    EXPECT_TRUE(allows(path, "service/api/endpoint.h") && allows(path, "service/frontend/b.h"));
    for (const char* header :
         {"service/api/context.h", "service/state/state.h", "service/replica/clock.h"}) {
      EXPECT_FALSE(allows(path, header)) << path << " " << header;
    }
  }
  EXPECT_TRUE(allows("service/etcd/gateway/a.cc", "service/http/exchange.h"));
  EXPECT_FALSE(allows("service/etcd/gateway/a.cc", "service/http/routes/routes.h"));
  EXPECT_FALSE(allows("service/etcd/grpc/a.cc", "service/http/exchange.h"));
  EXPECT_FALSE(allows("service/api/endpoint.h", "service/api/context.h"));
  EXPECT_FALSE(allows("service/replica/clock.h", "raft/node/node.h"));
  EXPECT_FALSE(allows("service/backup/a.cc", "service/server/member.h"));
}

TEST(SymbolRule, ClockRandomThreadAndIo_AreFound) {
  const Findings findings =
      check_pure_symbols("x.a",
                         "                 U clock_gettime@GLIBC_2.17\n"
                         "                 U getrandom\n"
                         "                 U std::chrono::_V2::steady_clock::now()\n"
                         "                 U pthread_mutex_lock\n"
                         "                 U fwrite\n"
                         "                 U memcpy\n"
                         "                 U coord::check_failed(char const*)\n");
  EXPECT_EQ(findings.size(), 5u) << join(findings);
}

constexpr std::string_view kRefused = "# a comment\nyonder: \"there\"\nby and by: \"soon\"\n";

TEST(WordRule, RefusedPhrase_IsFoundWithLineAndAdvice) {
  EXPECT_EQ(check_words("a.cc", "int a;\n// Yonder.\n", kRefused),
            Findings{"a.cc:2: instead of yonder: \"there\""});
  EXPECT_EQ(check_words("a.cc", "fail(\"retry by and by\");", kRefused).size(), 1u);
}

TEST(WordRule, RefusedPhrase_IsFound_WhenWrappedAcrossLines) {
  for (const char* text : {"// by and\n  // by", "# by\n# and by", "\"by \"\n  \"and by\""}) {
    EXPECT_EQ(check_words("a", text, kRefused).size(), 1u) << text;
  }
}

TEST(WordRule, Text_Passes_WhenThePhraseIsPartOfANameOrSpansSentences) {
  EXPECT_EQ(check_words("a", "go_yonder(); beyonder; by and. By a comment", kRefused), Findings{});
}

TEST(LinkRule, MissingFileOrHeading_IsFound) {
  const test::TemporaryDirectory root;
  fs::create_directory(root.path() / "sub");
  std::ofstream(root.path() / "top.md") << "# Top\n## Backup, and `restore`\n";
  std::ofstream(root.path() / "sub/a.md")
      << "# Self\n[a](../top.md#backup-and-restore) [b](#self) [c](https://example.org/x)\n"
         "`[&](x)`\n```\n[&](y)\n```\n"
         "[d](top.md) [e](../top.md#nothing)\n";
  EXPECT_EQ(check_links(root.path(), "sub/a.md"),
            (Findings{"sub/a.md:7: broken link (top.md)",
                      "sub/a.md:7: broken link (../top.md#nothing)"}));
}

TEST(Tree, NoCommentMessageOrPage_UsesARefusedWord) {
  const std::string list = "tests/lint/refused_words.txt";
  const std::string refused = read_file(kRoot / list);
  ASSERT_FALSE(check_words(list, refused, refused).empty()) << "the list is empty";
  Findings findings;
  for (const std::string& path : all_files()) {
    const std::string text = read_file(kRoot / path);
    if (path == list || path.ends_with("/LICENSE") || text.find('\0') != std::string::npos)
      continue;
    for (auto& finding : check_words(path, text, refused)) findings.push_back(std::move(finding));
  }
  EXPECT_TRUE(findings.empty()) << join(findings);
}

TEST(Tree, EveryRelativeLink_Resolves) {
  Findings findings;
  for (const std::string& path : all_files()) {
    if (!path.ends_with(".md")) continue;
    for (auto& finding : check_links(kRoot, path)) findings.push_back(std::move(finding));
  }
  EXPECT_TRUE(findings.empty()) << join(findings);
}

// A row of the README's table of pages.
struct Part {
  std::string name;
  std::vector<std::string> pages;
};

std::vector<Part> parts_of_manual() {
  const std::regex row(R"(\| ([^|]+) \| (\[.*) \|)");
  const std::regex link(R"(\]\(([^)]+)\))");
  std::vector<Part> parts;
  std::istringstream readme(read_file(kRoot / "README.md"));
  for (std::string line; std::getline(readme, line);) {
    if (std::smatch cells; std::regex_match(line, cells, row)) {
      parts.push_back(
          {cells[1], {std::sregex_token_iterator(line.begin(), line.end(), link, 1), {}}});
    }
  }
  return parts;
}

// As `wc -w` counts them.
std::ptrdiff_t words_of(const std::string& page) {
  std::istringstream text(read_file(kRoot / page));
  return std::ranges::distance(std::views::istream<std::string>(text));
}

TEST(Manual, EveryPage_IsInOnePart) {
  const std::regex of_manual(R"(\w+/docs/.*|client/(go|java|node|python)/README\.md)");
  std::multiset<std::string> pages;
  for (const std::string& path : all_files()) {
    if (std::regex_match(path, of_manual)) pages.insert(path);
  }
  std::multiset<std::string> listed;
  for (const Part& part : parts_of_manual()) listed.insert_range(part.pages);
  EXPECT_EQ(listed, pages) << "see the table in README.md";
}

TEST(Manual, EveryPart_IsWithinItsBudget) {
  // 68,000 words in all. The README counts towards the first part.
  const std::map<std::string, std::ptrdiff_t> budgets = {
      {"Start", 6'250},      {"Your language", 11'400}, {"Building", 12'700},
      {"Operating", 15'500}, {"Trouble", 6'850},        {"etcd and ZooKeeper", 10'050},
      {"Reference", 5'250}};
  std::map<std::string, std::ptrdiff_t> words = {{"Start", words_of("README.md")}};
  for (const Part& part : parts_of_manual()) {
    for (const std::string& page : part.pages) words[part.name] += words_of(page);
  }
  ASSERT_EQ(words.size(), budgets.size());
  for (const auto& [name, budget] : budgets) {
    EXPECT_LE(words.at(name), budget) << name << ": cut a section, and compress no sentence";
  }
}

TEST(Manual, TheWayToAFirstLock_IsShort) {
  const std::ptrdiff_t to_a_cluster = words_of("README.md") + words_of("service/docs/install.md") +
                                      words_of("service/docs/production.md");
  EXPECT_LE(to_a_cluster, 2'100) << "a language's page needs 400 more words for its first lock";
}

Findings check_sources(Findings (*rule)(std::string_view path, std::string_view text)) {
  Findings findings;
  const std::size_t files = for_each_source([&](const std::string& path) {
    for (auto& finding : rule(path, read_file(kRoot / path)))
      findings.push_back(std::move(finding));
  });
  EXPECT_GT(files, 50u) << "the tree was not found";
  return findings;
}

TEST(Tree, EveryInclude_IsInTheDependencyTable) {
  EXPECT_EQ(join(check_sources(check_includes)), "");
}

TEST(Tree, NoGroupedFolder_IsCrowded) {
  EXPECT_EQ(join(check_folder_sizes(all_files())), "");
  EXPECT_EQ(check_folder_sizes(std::vector<std::string>(35, "schema/rpc/a")), Findings{});
  EXPECT_EQ(check_folder_sizes(std::vector<std::string>(36, "schema/rpc/a")).size(), 1u);
}

TEST(Tree, PureLibraries_NeedNoClockThreadRandomnessOrIo) {
  for (const char* library : {COORD_RAFT_CORE_LIBRARY, COORD_SERVICE_STATE_LIBRARY}) {
    ASSERT_TRUE(fs::exists(library)) << library;
    const std::string symbols = output_of(std::string("nm -uC ") + library);
    EXPECT_NE(symbols.find(" U "), std::string::npos) << "nm listed no symbols of " << library;
    const Findings findings = check_pure_symbols(fs::path(library).filename().string(), symbols);
    EXPECT_TRUE(findings.empty()) << join(findings);
  }
}

TEST(Tree, TopLevel_IsTheFixedOne) {
  std::vector<std::string> names;
  for (const auto& entry : fs::directory_iterator(kRoot)) names.push_back(entry.path().filename());
  const Findings findings = check_top_level(names);
  EXPECT_TRUE(findings.empty()) << join(findings);
  EXPECT_EQ(check_top_level({"src"}).size(), 1u);
}

TEST(Tree, EveryTopFolder_HasAReadme) {
  for (const char* top : {"raft", "service", "schema", "client", "tests", "jepsen"}) {
    EXPECT_TRUE(fs::exists(kRoot / top / "README.md")) << top;
  }
}

TEST(Tree, NoSource_NamesAMachineSpecificPath) {
  EXPECT_EQ(join(check_sources(check_machine_paths)), "");
}

// CI builds with one version of Cap'n Proto, and would not notice that the other one breaks.
TEST(Tree, OnlyKjCompat_DependsOnTheVersionOfCapnProto) {
  for_each_source([&](const std::string& path) {
    if (path == "schema/rpc/kj_compat.h" || path.starts_with("tests/lint/")) return;
    const std::string text = read_file(kRoot / path);
    for (const char* name : {"allowCancellation", "CAPNP_VERSION", "capnp::_::", "kj::_::"}) {
      // Tests set KJ's log level, for which there is no other way.
      if (path.starts_with("tests/") && name == std::string_view("kj::_::")) continue;
      EXPECT_EQ(text.find(name), std::string::npos) << path << " uses " << name;
    }
  });
}

TEST(Tree, OnlyTheStateStoredDataAndTheGate_TestAFeatureLevel) {
  const std::regex exempt(
      "^service/(state|backup|directory|migration|store)/|/(level_gate|local_membership)\\.");
  // A comparison, or the constant of one feature.
  const std::regex test(
      R"(([sS]ta(te|mp)\S*level(\(\))?|[fF]eature_?[lL]evel|getLevel\(\)) ([<>]|[=!]=)|)"
      R"(( [<>]|[<>=!]=) kFeatureLevel|\bk(?!Feature|Restore)\w+Level\b)");
  for_each_source([&](const std::string& path) {
    if (!path.starts_with("service/") || std::regex_search(path, exempt)) return;
    std::ifstream file(kRoot / path);
    for (std::string line; std::getline(file, line);) {
      if (line.find("evel") == std::string::npos) continue;
      EXPECT_FALSE(std::regex_search(line, test)) << path << ": " << line;
    }
  });
}

TEST(Tree, EveryHeader_IsGuarded) {
  for_each_source([&](const std::string& path) {
    if (path.ends_with(".h")) {
      EXPECT_NE(read_file(kRoot / path).find("#pragma once"), std::string::npos) << path;
    }
  });
}

}  // namespace
}  // namespace coord::lint
