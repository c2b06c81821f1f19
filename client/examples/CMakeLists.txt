# Builds the examples as part of Coord, or standalone against an installed libcoord:
#
#   cmake -S /usr/share/doc/coord/examples -B examples && cmake --build examples
cmake_minimum_required(VERSION 4.4)
project(coord_examples LANGUAGES CXX)

if(NOT TARGET coord::coord)
  find_package(coord REQUIRED)
endif()
foreach(example elected_service locked_worker sharded_worker bulk_load)
  add_executable(${example} ${example}.cc)
  target_link_libraries(${example} PRIVATE coord::coord)
endforeach()
