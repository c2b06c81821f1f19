// The command init, which writes the files of a secured cluster into the current folder.
#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <ctime>
#include <fstream>
#include <string>
#include <vector>

#include "client/coordctl/certificates/authority.h"
#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/new_files.h"
#include "client/coordctl/io/text.h"
#include "raft/base/ascii.h"
#include "raft/base/date_time.h"
#include "raft/base/limits.h"
#include "schema/rpc/net/socket_address.h"
#include "service/directory/member_list.h"

namespace coord::ctl {

namespace {

constexpr const char* kClusterFile = "cluster.conf";
// No certificate outlives the CA, so this leaves room for two renewals.
constexpr milliseconds kAuthorityLifetime = 3 * kLoginLifetime;
constexpr std::time_t kFoundingSeconds = 3600;

struct PlannedMember {
  std::string name;
  std::string host;  // without brackets
  int port = 0;      // for clients; the next one is for members

  std::string address(int at) const {
    return fmt::format(fmt::runtime(host.find(':') == host.npos ? "{}:{}" : "[{}]:{}"), host, at);
  }
  std::string client() const { return address(port); }
  std::string peer() const { return address(port + 1); }
  bool operator==(const PlannedMember&) const = default;
};
using PlannedMembers = std::vector<PlannedMember>;

// NAME=HOST[:PORT]
Result<PlannedMember> parse_planned(const std::string& item) {
  const auto wrong = [&item](const char* why) {
    return make_error(ErrorCode::kInvalidArgument, "{} {}", brief(item), why);
  };
  const std::size_t equals = item.find('=');
  if (equals == item.npos) return wrong("is not NAME=HOST or NAME=HOST:PORT");
  const std::string name(trim(item.substr(0, equals)));
  const std::string typed(trim(item.substr(equals + 1)));
  if (name == "root" || name == "cluster")
    return wrong("needs another name: root.pem and cluster.conf are taken");
  const Result<std::string> host = host_for_certificate(typed);
  if (!host) return host.error();
  const int port = is_ip_address(typed) ? 4701 : rpc::split_port(typed).port.value_or(4701);
  if (port == 0 || port == 65535) return wrong("needs a port from 1 to 65534");
  const PlannedMember member{.name = name, .host = lower_case(*host), .port = port};
  if (host->starts_with('*') || rpc::reach_of(member.peer()) == rpc::Reach::kNowhere) {
    return wrong("has a wildcard: name the address at which the member is reached");
  }
  return member;
}

Status check_distinct(const PlannedMember& member, const PlannedMembers& others) {
  if (others.size() >= limits::kVotersMax) {
    return make_error(ErrorCode::kInvalidArgument, "a cluster has at most {} members",
                      limits::kVotersMax);
  }
  for (const PlannedMember& other : others) {
    if (other.name == member.name) {
      return make_error(ErrorCode::kInvalidArgument, "there are two members named {}",
                        brief(member.name));
    }
    if (other.host != member.host || std::abs(other.port - member.port) > 1) continue;
    return make_error(ErrorCode::kInvalidArgument,
                      "{} and {} would share a port of {}: each uses PORT and the next one, so "
                      "write {}={}",
                      other.name, member.name, member.host, member.name,
                      member.address(other.port + 10));
  }
  return {};
}

// The cluster file, split where further members go, so that all else stays as it is.
struct ClusterText {
  std::string head = {};
  std::string tail = {};
  PlannedMembers listed = {};
};

Result<ClusterText> read_cluster_text() {
  std::ifstream file(kClusterFile);
  if (!file) return file_error("open", kClusterFile);
  ClusterText text;
  for (std::string line; std::getline(file, line);) {
    const std::string content = line.substr(0, line.find_first_of("#\r"));
    const std::size_t sign = content.find_first_of("=:");
    const std::string key = lower_case(trim(content.substr(0, sign)));
    text.tail += line + '\n';
    if ((key != "members" && key != "learners") || trim(content.substr(sign + 1)).empty()) continue;
    const auto list = service::parse_cluster(content.substr(sign + 1));
    if (!list)
      return make_error(ErrorCode::kInvalidArgument,
                        "{}: {}; init reads only {} = NAME=HOST:PORT,... on one line", kClusterFile,
                        list.error().message, key);
    for (const auto& [name, peer] : *list) {
      text.listed.push_back(
          {name, lower_case(rpc::host_of(peer)), rpc::split_port(peer).port.value_or(0) - 1});
    }
    if (key == "learners") continue;
    const std::size_t end = text.tail.size() - line.size() + content.find_last_not_of(" \t");
    text.head += text.tail.substr(0, end);
    text.tail.erase(0, end);
  }
  if (!text.head.empty()) return text;
  return make_error(ErrorCode::kInvalidArgument, "{} has no line members = NAME=HOST:PORT,...",
                    kClusterFile);
}

// Adds the members of `list` to `cluster`, and returns them.
Result<PlannedMembers> plan_members(const std::string& list, ClusterText& cluster) {
  const auto items = service::split_list(list);
  if (!items) return items.error();
  PlannedMembers members;
  for (const std::string& item : *items) {
    const Result<PlannedMember> member = parse_planned(item);
    if (!member) return member.error();
    if (Status distinct = check_distinct(*member, members); !distinct) return distinct.error();
    members.push_back(*member);
    // The operator may have listed it already, such as among the learners.
    if (std::ranges::count(cluster.listed, *member) != 0) continue;
    if (Status distinct = check_distinct(*member, cluster.listed); !distinct)
      return distinct.error();
    cluster.head +=
        fmt::format("{}{}={}", cluster.listed.empty() ? "" : ", ", member->name, member->peer());
    cluster.listed.push_back(*member);
  }
  return members;
}

// The names of --host in the first member's file that is at hand, so that a balancer can use a
// further member too.
std::vector<std::string> further_hosts_of(const PlannedMembers& members) {
  for (const PlannedMember& member : members) {
    const auto certificates = read_certificates(member.name + ".pem");
    if (!certificates) continue;
    std::vector<std::string> hosts = subject_of(certificates->front()).hosts;
    std::erase_if(
        hosts, [&](const std::string& host) { return host == member.name || host == member.host; });
    return hosts;
  }
  return {};
}

std::string settings_of(const PlannedMember& member, std::vector<std::string> hosts) {
  std::string text = fmt::format("name = {}\ncluster-file = {}\n", member.name, kClusterFile);
  if (is_ip_address(member.host) || member.host == "localhost") {
    text += fmt::format("listen-client = {}\n", member.client());
  } else {
    // A machine's own name often resolves to a loopback address there.
    text += fmt::format("listen-client = *:{}\nlisten-peer = *:{}\nadvertise-client = {}\n",
                        member.port, member.port + 1, member.client());
  }
  // For browsers. Once it is set, every client needs a listed name, and it takes no wildcard.
  std::erase_if(
      hosts, [&](const std::string& host) { return is_ip_address(host) || host == member.host; });
  const auto is_further = [&](const std::string& host) { return host != member.name; };
  if (std::ranges::any_of(hosts, is_further) &&
      std::ranges::none_of(hosts, [](const std::string& host) { return host.starts_with('*'); })) {
    text += fmt::format("http-hosts = {}\n", fmt::join(hosts, ","));
  }
  return text +
         fmt::format("tls-ca = {0}.pem\ntls-cert = {0}.pem\ntls-key = {0}.pem\n", member.name);
}

Status add_member_files(NewFiles& files, const PlannedMember& member,
                        std::vector<std::string> hosts, const Authority& authority,
                        milliseconds lifetime) {
  hosts.insert(hosts.begin(), member.host);
  const auto subject = make_subject(CertificateSubject::Kind::kMember, member.name, hosts);
  if (!subject) return subject.error();
  const Result<LoginFile> issued = authority.issue(*subject, lifetime, "");
  if (!issued) return issued.error();
  if (Status done = write_pem(files.add(member.name + ".pem", 0600), *issued); !done) return done;
  return files.add(member.name + ".conf", 0644).append(settings_of(member, subject->hosts));
}

Status add_operator_files(NewFiles& files, const Globals& globals, const PlannedMembers& members,
                          const Authority& authority, milliseconds lifetime) {
  std::vector<std::string> endpoints;
  for (const PlannedMember& member : members) endpoints.push_back(member.client());
  if (globals.endpoints_is_flag) endpoints = globals.endpoints;
  const Result<LoginFile> root =
      authority.issue({.name = "root"}, lifetime, fmt::format("{}", fmt::join(endpoints, ",")));
  if (!root) return root.error();
  Status done = write_pem(files.add("ca.key", 0600), authority.signer.key);
  if (done) done = write_pem(files.add("ca.crt", 0644), authority.signer.certificate);
  return done ? write_pem(files.add("root.pem", 0600), *root) : done;
}

Status replace_cluster_file(const std::string& text) {
  const Result<std::filesystem::path> target = follow_links(kClusterFile);
  if (!target) return target.error();
  PartialFile file(*target);
  file.copy_owner();
  Status done = file.append(text);
  if (done) done = file.set_mode(0644);
  if (done) done = file.sync();
  return done ? file.publish() : done;
}

// `deadline` is empty for members that join.
void print_next_steps(const Printer& out, const PlannedMembers& members,
                      const std::string& deadline) {
  for (const PlannedMember& member : members) {
    const std::vector<std::string> files = {kClusterFile, member.name + ".conf",
                                            member.name + ".pem"};
    out.result(json_object()
                   .text("name", member.name)
                   .text("endpoint", member.client())
                   .texts("files", files),
               fmt::format("{}\t{}\t{}", member.name, member.client(), fmt::join(files, " ")));
  }
  const std::string& name = members.front().name;
  out.note(deadline.empty()
               ? "copy each new member's three files to its machine, and the changed cluster.conf "
                 "to all other members"
               : fmt::format("copy each member's three files to its machine, and start all members "
                             "before {} (found-before in cluster.conf)",
                             deadline));
  out.note(fmt::format("from a shell: coordd --config {}.conf", name));
  out.note("as a service:");
  out.note(fmt::format("  sudo install -o coord -m 600 {}.pem /etc/coord", name));
  out.note("  sudo install -m 644 cluster.conf /etc/coord");
  out.note(fmt::format("  sudo tee -a /etc/coord/coordd.conf < {}.conf", name));
  out.note("  sudo systemctl enable --now coordd");
  out.note("then, here: export COORDCTL_LOGIN=$PWD/root.pem; coordctl health");
  if (deadline.empty()) return;
  out.note("keep ca.key and root.pem private and off the members: each gives full access");
}

}  // namespace

ExitCode init(Context& context, const InitArguments& arguments) {
  const Printer& out = context.out();
  if (!arguments.add && is_taken(kClusterFile)) {
    if (!arguments.if_missing) {
      return out.fail(make_error(ErrorCode::kInUse,
                                 "{} exists: use an empty folder, or --add for a further member",
                                 kClusterFile));
    }
    out.note(fmt::format("unchanged: {} exists", kClusterFile));
    return ExitCode::kOk;
  }
  const std::string deadline =
      arguments.add
          ? ""
          : format_time(static_cast<std::uint64_t>(std::time(nullptr) + kFoundingSeconds) * 1000);
  // With the members last, a truncated file is invalid.
  Result<ClusterText> cluster =
      arguments.add
          ? read_cluster_text()
          : ClusterText{
                .head = fmt::format("found-before = {}\nfirst-admin = root\nmembers = ", deadline),
                .tail = "\n"};
  if (!cluster) return out.fail(cluster.error());
  const auto hosts = arguments.hosts.empty() ? further_hosts_of(cluster->listed) : arguments.hosts;
  const Result<PlannedMembers> members = plan_members(arguments.members, *cluster);
  if (!members) return out.usage(members.error().message);
  const Result<Authority> authority =
      arguments.add ? read_authority(".") : create_authority(kAuthorityLifetime);
  if (!authority) return out.fail(authority.error());

  const milliseconds lifetime = arguments.lifetime.value_or(kLoginLifetime);
  const std::string text = cluster->head + cluster->tail;
  NewFiles files;
  Status done = arguments.add
                    ? Status()
                    : add_operator_files(files, context.globals(), *members, *authority, lifetime);
  for (const PlannedMember& member : *members) {
    if (done) done = add_member_files(files, member, hosts, *authority, lifetime);
  }
  // Last, because --if-missing takes it for proof of the others.
  if (done && !arguments.add) done = files.add(kClusterFile, 0644).append(text);
  if (done) done = files.publish();
  if (done && arguments.add) done = replace_cluster_file(text);
  if (!done) return out.fail(done.error());
  files.keep();
  print_next_steps(out, *members, deadline);
  return ExitCode::kOk;
}

}  // namespace coord::ctl
